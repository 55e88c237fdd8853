import type { VNode } from 'preact'
import type { GroupPage } from '../../../api/access.ts'
import { api } from '../../../api/index.ts'
import { call } from '../../api.ts'
import { Card } from '../../components/display.tsx'
import { Field, Form, type Values } from '../../components/form.tsx'
import { type Column, PagedTable } from '../../components/table.tsx'
import { plural } from '../../format.ts'
import { useKept } from '../../kept.ts'
import { Change, namesOf, ReadOnly, Removal } from './shared.tsx'

const columns: Column<GroupPage['items'][number]>[] = [
  { head: 'Name', cell: (row) => row.name },
  { head: 'Users', cell: (row) => row.users, right: true },
  { head: 'In files', cell: (row) => row.readOnlyUsers, right: true, wide: true },
  {
    head: 'Actions',
    right: true,
    cell: ({ name, users, readOnlyUsers }) =>
      users === readOnlyUsers ? (
        <ReadOnly />
      ) : (
        <Removal
          label="Remove"

          question={`Remove ${plural(users - readOnlyUsers, 'stored user')} from the group ${name}? The users are kept.`}
          route={api.access.deleteGroup}
          input={{ name }}
          done={({ changed }) => `Removed ${plural(changed, 'user')} from ${name}.`}
        />
      ),
  },
]

/** @param isCheap else the list waits for a search, as it reads all users */
export function Groups({ isCheap }: { isCheap: boolean }): VNode {
  const [search, setSearch] = useKept<Values | undefined>('groups', undefined)
  const members = (
    <Change
      label="Change members"
      submit="Save"
      question="A group exists as long as it has members. Separate names with commas."
      send={({ name = '', add, remove }, dryRun) =>
        call(api.access.updateGroup, { name, add: namesOf(add), remove: namesOf(remove), dryRun })
      }
      done={({ changed }) => `Changed the groups of ${plural(changed, 'user')}.`}
    >
      <Field label="Group" name="name" required />
      <Field label="Add users" name="add" />
      <Field label="Remove users" name="remove" />
    </Change>
  )
  return (
    <Card title="Groups" actions={members}>
      <Form submit="Search" run={setSearch}>
        <Field label="Name" name="search" />
      </Form>
      {(isCheap || search) && (
        <PagedTable route={api.access.groups} query={search ?? {}} columns={columns} rowKey={(row) => row.name}>
          No groups found.
        </PagedTable>
      )}
    </Card>
  )
}
