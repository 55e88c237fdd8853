import { z } from 'zod'
import { certificate, dryRun, groups, keepOld, name, password, preview } from './access.ts'
import { attributeValues } from './devices.ts'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

const lineProblem = z.object({ line: int, message: z.string() })
export type LineProblem = z.output<typeof lineProblem>

const row = z.strictObject({
  line: int.describe('Line number in the file, for error messages.'),
  name,
  user: z.strictObject({
    password: password.optional().describe('As clients send it, or its hash.'),
    generated: z
      .boolean()
      .default(false)
      .describe("`password` comes from a dry run's response, and is stored with a fast hash."),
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
  change: z.enum(['new', 'changed', 'attributes']).describe('`attributes`: the user itself is unchanged.'),
  password: z.string().optional().describe('The generated password. It is returned only once.'),
  locksOut: z.boolean().optional().describe('Its password is replaced, and the old one stops working.'),
})
export type CsvUserOutcome = z.output<typeof outcome>

export const userCsvContract = contractOf(paths.userCsv, () => ({
  read: {
    scope: 'admin',
    summary: 'Reads a CSV file of users as `godwit users import` does; nothing is stored',
    onlyReads: true,
    bodyBytes: 6 * 1024 * 1024,
    body: z.strictObject({
      content: z.base64().describe("The file's contents, with up to 50,000 lines, or fewer under a low memory limit."),
    }),
    answer: z.object({
      users: z.array(row).describe('Empty if the file has errors.'),
      devices: z.array(deviceRow).optional().describe('Replaces `users` if the file is a device registry export.'),
      attributes: z.array(z.string()).describe('The names of the attributes in the additional columns.'),
      faults: z.array(lineProblem),
      warnings: z.array(lineProblem),
      guessedEncoding: z.boolean().describe('The file is not in UTF-8, and was read as Windows-1252.'),
    }),
  },
  import: {
    scope: 'admin',
    summary:
      'Imports up to 100 users from a CSV file, all or nothing, and then their attributes; or imports device attributes',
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
      replace: z.boolean().default(false).describe('Update existing users.'),
      generate: z.boolean().default(false).describe('Generate a password for each user that would have none.'),
      rotate: z
        .boolean()
        .default(false)
        .describe('With `generate` and `replace`: also for existing users whose row has none. `keepOld` implies it.'),
      keepOld,
      dryRun,
    }),
    answer: z.object({
      users: z.array(outcome).describe('Excludes unchanged ones.'),
      faults: z.array(lineProblem).describe('Only for a dry run; otherwise the first one fails the request.'),
      preview: preview.optional(),
      changedDevices: z.array(z.string()).optional().describe('For `devices`: the IDs of the devices that changed.'),
      unknownDevices: int.optional().describe('For `devices`: the number of rows whose device is not in the registry.'),
      deviceLines: z.array(int).optional().describe('For `inventory`: the rows that name a device behind a gateway.'),
      userLines: z.array(int).optional().describe('For `inventory`: the rows that name an existing user.'),
      warnings: z.array(lineProblem).optional().describe('For `devices`: the rows and cells that were skipped.'),
    }),
  },
}))
