import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'
import { createRef, type VNode } from 'preact'
import { importPasswordFile, type UserImport } from '../../../api/access-changes.ts'
import type { UserPage } from '../../../api/access.ts'
import { api } from '../../../api/index.ts'
import { call } from '../../api.ts'
import { Action } from '../../components/action.tsx'
import { Card } from '../../components/display.tsx'
import { Field, Form, type Values } from '../../components/form.tsx'
import { type Column, PagedTable } from '../../components/table.tsx'
import { TenantField } from '../../components/tenant-field.tsx'
import { plural, visible } from '../../format.ts'
import { useKept } from '../../kept.ts'
import { linkTo } from '../../router.ts'
import { untilText } from '../devices.tsx'
import { ImportCsv } from './csv-button.tsx'
import { Change, namesOf, proofNotice, ReadOnly, Removal } from './shared.tsx'

type User = UserPage['items'][number]

const sources = { users: 'users file', mosquitto: 'password_file', stored: 'stored' }

const columns: Column<User>[] = [
  {
    head: 'Name',
    cell: ({ name, tenant }) => (
      <a href={linkTo('device', { user: name, tenant: tenant ?? undefined })}>{visible(name)}</a>
    ),
  },
  { head: 'Groups', cell: (row) => row.groups.join(', '), wide: true },
  { head: 'Tenant', cell: (row) => row.tenant ?? undefined, wide: true, isOptional: true },
  {
    head: 'Authentication',
    cell: (row) =>
      [
        row.disabled && 'disabled',
        row.password,
        row.oldPassword?.valid && `old password ${untilText(row.oldPassword.until)}`,
        row.scram && 'SCRAM',
        row.certificate && 'certificate',
        row.clientId && `only as ${row.clientId}`,
      ]
        .filter(Boolean)
        .join(', '),
    wide: true,
  },
  { head: 'Source', cell: (row) => sources[row.source], wide: true },
  { head: 'Actions', cell: (row) => (row.readOnly ? <ReadOnly /> : <UserActions user={row} />), right: true },
]

/** @param name is searched at first */
export function Users({ name }: { name: string | undefined }): VNode {
  const [search, setSearch] = useKept<Values>('users', { search: name })
  const actions = (
    <div class="buttons-of-entry">
      <ImportCsv />
      <Import />
      <Action
        label="Add user"
        question="The user can authenticate on all nodes immediately."
        scope="admin"
        primary
        run={addUser}
      >
        <Field label="Name" name="name" required />
        <Password hint="Leave empty to generate one." />
        <Affiliation />
      </Action>
    </div>
  )
  return (
    <Card title="Users" actions={actions}>
      <Form submit="Search" run={setSearch}>
        <Field label="Name" name="search" defaultValue={name ?? ''} />
        <Field label="Group" name="group" />
      </Form>
      <PagedTable route={api.access.users} query={search} columns={columns} rowKey={(row) => row.source + row.name}>
        No users found.
      </PagedTable>
    </Card>
  )
}

async function addUser({ name = '', password, tenant, groups }: Values): Promise<string | VNode> {
  const added = await call(api.access.addUser, { name, password, tenant, groups: namesOf(groups) })
  const result = withPassword(`Added the user ${name}.`, added.password)
  const notice = await proofNotice('listed', [name])
  if (!notice) return result
  return (
    <>
      {typeof result === 'string' ? <p>{visible(result)}</p> : result}
      {notice}
    </>
  )
}

function UserActions({ user }: { user: User }): VNode {
  const { name } = user
  const update = ({ password, generate, keepOld, endOld, tenant, groups }: Values, dryRun: boolean) =>
    call(api.access.updateUser, {
      name,
      password,
      dryRun,
      generatePassword: generate !== undefined,
      keepOld,
      endOld: endOld === undefined ? undefined : true,
      ...changedAffiliation(user, tenant ?? null, namesOf(groups, user.groups)),
    })
  return (
    <div class="buttons-of-entry">
      <Change
        label="Edit"
        submit="Save"
        question={`Changing the tenant disconnects the clients of ${name}. So does changing the password, unless you keep the old one.`}
        send={update}
        notice={({ password, generate }) => ((password ?? generate) ? proofNotice('password', [name]) : undefined)}
        done={({ password }) => withPassword(`Changed the user ${name}.`, password)}
      >
        <Affiliation user={user} />
        <Password hint="Leave empty to keep the current password." />
        <Field label="Generate a new password" name="generate" type="checkbox" />
        <Field
          label="Keep the old one for"
          name="keepOld"
          placeholder="7d, or until-used"
          hint={`until-used: until the new one is first used.${user.scram ? ' SCRAM accepts only the new one.' : ''}`}
        />
        {user.oldPassword?.valid && (
          <Field
            label={`Revoke the old password, valid ${untilText(user.oldPassword.until)}`}
            name="endOld"
            type="checkbox"
          />
        )}
      </Change>
      <Removal
        label="Remove"

        question={`Remove the user ${name}? Its sessions, last wills and open transactions are deleted, and its delayed messages become dead letters. ACL rules that name it are kept.`}
        route={api.access.deleteUser}
        input={{ name }}
        notice={() => proofNotice('removed', [name])}
        done={() => `Removed the user ${name}.`}
      />
    </div>
  )
}

/** Only the differences, so that the form does not undo what somebody else has changed since it was opened. */
function changedAffiliation(before: User, tenant: string | null, groups: readonly string[]) {
  const addGroups = groups.filter((group) => !before.groups.includes(group))
  const removeGroups = before.groups.filter((group) => !groups.includes(group))
  return { ...(tenant !== before.tenant && { tenant }), addGroups, removeGroups }
}

function Password({ hint }: { hint: string }): VNode {
  return <Field label="Password" name="password" type="password" autocomplete="new-password" hint={hint} />
}

function Affiliation({ user }: { user?: User }): VNode {
  return (
    <>
      <Field label="Groups" name="groups" defaultValue={user?.groups.join(', ') ?? ''} hint="Comma-separated." />
      <TenantField value={user?.tenant ?? ''} />
    </>
  )
}

function withPassword(text: string, password: string | undefined): string | VNode {
  if (password === undefined) return text
  return (
    <>
      <p>{visible(text)} Copy its password now: it is shown only once.</p>
      <code class="generated-password">{password}</code>
    </>
  )
}

const bar = createRef<HTMLProgressElement>()

function Import(): VNode {
  return (
    <Change
      label="Import password_file"
      submit="Import"
      question="Imports users from a Mosquitto password_file. All lines are checked first."
      send={importFile}
      notice={(_, { changed }) => proofNotice('listed', changed)}
      done={({ changed }) => `Imported ${plural(changed, 'user')}.`}
    >
      <Field label="File" name="file" type="file" required />
      <Field label="Replace the passwords of existing users" name="replace" type="checkbox" />
      <progress ref={bar} class="import-progress" aria-label="Progress" hidden />
    </Change>
  )
}

async function importFile({ file, replace }: Values, dryRun: boolean): Promise<UserImport> {
  const progress = (share: number, step: string): void => {
    const value = dryRun ? share : (share + Number(step === 'import')) / 2
    if (bar.current) Object.assign(bar.current, { value, hidden: false })
  }
  const bytes = new Uint8Array(await (file as unknown as File).arrayBuffer())
  return importPasswordFile(call, textOf(bytes), { replace: replace !== undefined, dryRun, progress })
}

function textOf(bytes: Uint8Array): string {
  try {
    return new TextDecoder(getBOMEncoding(bytes) ?? 'utf-8', { fatal: true }).decode(bytes).replace(/\r\n?/g, '\n')
  } catch {
    throw new Error('The file is not UTF-8 or UTF-16 text. Save it as UTF-8.')
  }
}
