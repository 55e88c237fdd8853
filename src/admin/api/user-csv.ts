import { z } from 'zod'
import { certificate, dryRun, groups, keepOld, name, password, preview } from './access.ts'
import { attributeValues } from './devices.ts'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

const lineProblem = z.object({ line: int, message: z.string() })
export type LineProblem = z.output<typeof lineProblem>

const row = z.strictObject({
  line: int.describe('Its number in the file, for error messages.'),
  name,
  user: z.strictObject({
    password: password.optional().describe('As clients send it, or its hash.'),
    generated: z.boolean().default(false).describe('`password` is from the answer to a dry run, and gets a fast hash.'),
    certificate,
    tenant: name.optional(),
    groups: groups.optional(),
    attributes: attributeValues.optional(),
  }),
})
export type CsvUserRow = z.input<typeof row>

const deviceRow = z.strictObject({
  line: row.shape.line,
  id: z.string(),
  user: z.string().optional().describe('Empty: no user.'),
  tenant: z.string().optional().describe('Empty: no tenant.'),
  attributes: attributeValues,
})
export type CsvDeviceRow = z.input<typeof deviceRow>

const outcome = z.object({
  name: z.string(),
  change: z.enum(['new', 'changed', 'attributes']).describe('`attributes`: the user itself stays as it is.'),
  password: z.string().optional().describe('A generated password. No later answer has it.'),
})
export type CsvUserOutcome = z.output<typeof outcome>

export const userCsvContract = contractOf(paths.userCsv, () => ({
  read: {
    scope: 'admin',
    summary: 'Reads a CSV file of users as `godwit users import` does; nothing is stored',
    onlyReads: true,
    bodyBytes: 6 * 1024 * 1024,
    body: z.strictObject({
      content: z
        .base64()
        .describe('The bytes of the file, with up to 50,000 lines, or fewer under a low memory limit.'),
    }),
    answer: z.object({
      users: z.array(row).describe('Empty if the file has faults.'),
      devices: z.array(deviceRow).optional().describe('In place of `users`, for an export of the list of devices.'),
      attributes: z.array(z.string()).describe('The names of the attributes that further columns give.'),
      faults: z.array(lineProblem),
      warnings: z.array(lineProblem),
      guessedEncoding: z.boolean().describe('The file is not in UTF-8, and was read as Windows-1252.'),
    }),
  },
  import: {
    scope: 'admin',
    summary:
      'Stores up to 100 users of a CSV file, all or none, and then their attributes; or the attributes of devices',
    bodyBytes: 4 * 1024 * 1024,
    body: z.strictObject({
      users: z.array(row).max(100).default([]),
      devices: z
        .array(deviceRow)
        .max(1000)
        .optional()
        .describe('In place of `users`: sets the attributes that differ.'),
      inventory: z
        .boolean()
        .optional()
        .describe('`devices` means only devices behind gateways. Other rows are ignored without a warning.'),
      replace: z.boolean().default(false).describe('Change users who exist already.'),
      generate: z
        .boolean()
        .default(false)
        .describe('Generate the passwords of rows that have none; with `replace`, also for existing users.'),
      keepOld,
      dryRun,
    }),
    answer: z.object({
      users: z.array(outcome).describe('Without those that are unchanged.'),
      faults: z.array(lineProblem).describe('Only of a dry run; otherwise the first one is an error.'),
      preview: preview.optional(),
      changedDevices: z.array(z.string()).optional().describe('For `devices`: the ids of those that have changed.'),
      unknownDevices: int.optional().describe('For `devices`: the number of rows whose device is not in the list.'),
      deviceLines: z.array(int).optional().describe('For `inventory`: the rows that name a device behind a gateway.'),
      userLines: z.array(int).optional().describe('For `inventory`: the rows that name an existing user.'),
      warnings: z.array(lineProblem).optional().describe('For `devices`: the rows and cells that were skipped.'),
    }),
  },
}))
