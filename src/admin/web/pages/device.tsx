import type { ComponentChildren, VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { conditionTexts, parseCondition } from '../../api/attribute-conditions.ts'
import type { DeviceItem } from '../../api/devices.ts'
import { api, type InputOf } from '../../api/index.ts'
import { call, RequestError } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Card, Code, Empty, Facts, Loaded, Notices } from '../components/display.tsx'
import { Field, type Values } from '../components/form.tsx'
import { SendCommand } from '../components/send-command.tsx'
import { type Column, Table } from '../components/table.tsx'
import { DesiredValues } from '../desired/device-values.tsx'
import { outcomeOf } from '../desired/outcome.tsx'
import { LastMessages } from '../devices/last-messages.tsx'
import { filtersText, time, visible, words } from '../format.ts'
import { useIsLimited, useLogin, useScope } from '../login.tsx'
import { useAnswer, usePolling } from '../polling.ts'
import { goTo, linkTo, type PageProps } from '../router.ts'
import { BanNotice } from './bans.tsx'
import { ClientEvents, MissingExpiry, Session } from './client.tsx'
import { DeviceCommands } from './commands.tsx'
import { certificateOf, lastMessageOf, linkToDevice, timeOf, untilText, whyOf } from './devices.tsx'

interface OfDevice {
  readonly device: DeviceItem
}

/** Shows the device with the `id` of the query. Without an id, it looks for the device of `client` or `user`. */
export function Device({ query }: PageProps): VNode {
  return query.id === undefined ? <Finding query={query} /> : <Details query={query} />
}

/** A client does not tell whether its id or its user identifies its device, and a user can have many devices. */
function Finding({ query }: PageProps): VNode {
  const found = usePolling('', async () => ({ link: await linkOf(query) }), 'rare')
  const link = found.data?.link
  useEffect(() => {
    if (link !== undefined) location.replace(link)
  }, [link])
  return (
    <Loaded from={found}>
      {() =>
        link === undefined && (
          <Empty>
            {visible(query.client ?? query.user ?? '')} is not in the <a href={linkTo('devices')}>device registry</a>.
            It may be a bridge or a client of another protocol, or <code>devices.groups</code> excludes its group.
          </Empty>
        )
      }
    </Loaded>
  )
}

async function linkOf({ client, user, tenant }: Values): Promise<string | undefined> {
  if (client === undefined) {
    const [first, second] = (await call(api.devices.list, { user, tenant, limit: 2 })).items
    return second ? linkTo('devices', { user, tenant }) : first && linkToDevice(first)
  }
  for (const id of user === undefined ? [client] : [client, user]) {
    const { items } = await call(api.devices.list, { id, user, tenant })
    const device = items.find((item) => item.id === id && item.user === user && item.tenant === tenant)
    if (device) return linkToDevice(device)
  }
  return undefined
}

/** A link need not name the user and the tenant. If several devices have the ID, it means the one without them. */
function deviceOf({ id = '', user, tenant }: Values): Promise<DeviceItem> {
  return call(api.devices.show, { id, user, tenant }).catch((error: Error) => {
    if (error.cause !== 409) throw error
    return call(api.devices.show, { id, user: user ?? '', tenant: tenant ?? '' }).catch(() => Promise.reject(error))
  })
}

// In the actions, an empty user or tenant means none, whereas a missing one would mean any.
function Details({ query }: PageProps): VNode {
  const { id = '' } = query
  // Bans, streams, sessions and events are not limited to some devices.
  const seesAll = !useIsLimited()
  return (
    <Loaded from={usePolling(JSON.stringify(query), () => deviceOf(query), 'rare')}>
      {(device) => (
        <>
          {seesAll && <BanNotice client={device.client ?? id} user={device.user} tenant={device.tenant} />}
          {seesAll && device.certificateFingerprint !== undefined && (
            <RevokedNotice fingerprint={device.certificateFingerprint} />
          )}
          <State device={device} />
          <DesiredValues device={device} />
          {seesAll && <LastMessages device={device} />}
          <DeviceCommands device={device} />
          <div class="columns">
            <Attributes device={device} />
            <User device={device} />
          </div>
          {/* The session and the events of a gateway are on its own page. */}
          {seesAll && !device.gateway && device.client !== undefined && (
            <LastSession device={device} client={device.client} />
          )}
          {seesAll && !device.gateway && <ClientEvents client={device.client ?? id} tenant={device.tenant} />}
        </>
      )}
    </Loaded>
  )
}

const methodNames = { certificate: 'Certificate', psk: 'Pre-shared key', password: 'Password', other: 'Other or none' }

function State({ device }: OfDevice): VNode {
  const { id, user = '', tenant = '', state, gateway, lastDisconnect, lastRefusal } = device
  const why = whyOf(device)
  const isLimited = useIsLimited()
  const remedy = state === 'refused' ? lastRefusal?.remedy : undefined
  const facts = {
    State: <Badge state={state} />,
    'Last message': lastMessageOf(device),
    ...connectionFacts(device, isLimited),
    ...(device.node !== undefined && { Node: device.node }),
    ...(device.authentication !== undefined && { Authentication: methodNames[device.authentication] }),
    ...(device.oldPasswordUntil !== undefined && {
      Password: `The old one, valid ${untilText(device.oldPasswordUntil)}`,
    }),
    ...(device.certificateExpires !== undefined && { 'Certificate expires': certificateOf(device) }),
    ...(device.certificateFingerprint !== undefined && { 'Certificate fingerprint': device.certificateFingerprint }),
  }
  const endings = [
    ...(lastRefusal ? [{ event: 'Last rejection', ...lastRefusal }] : []),
    ...(lastDisconnect ? [{ event: gateway ? 'Last gateway disconnect' : 'Last disconnect', ...lastDisconnect }] : []),
  ]
  // The notice has the remedy of a device that is still refused.
  const reasonOf = (row: { reason: string; remedy?: string }): string =>
    words(row.reason) + (row.remedy !== undefined && remedy === undefined ? ` · remedy: ${row.remedy}` : '')
  const columns: Column<(typeof endings)[number]>[] = [
    { head: 'Event', cell: (row) => row.event },
    { head: 'Time', cell: (row) => time(row.at) },
    { head: 'Address', cell: (row) => row.address },
    { head: 'Reason', cell: reasonOf },
  ]
  const hasCertificate =
    device.authentication === 'certificate' ||
    (device.certificateFingerprint ?? device.certificateExpires) !== undefined
  const actions = (
    <>
      <SendCommand to={{ devices: [{ id, user, tenant }] }} whom={id} />
      {!isLimited && hasCertificate && <Revoke device={device} />}
      {!isLimited && state !== 'never-seen' && <Forget device={device} />}
    </>
  )
  return (
    <Card title="Device" actions={actions}>
      {why !== undefined && (
        <div class={`notice ${state === 'refused' ? 'bad' : 'warn'}`}>
          <b>{visible(why)}</b>
          {remedy !== undefined && <p>What to do: {visible(remedy)}</p>}
        </div>
      )}
      <Facts of={facts} />
      {endings.length > 0 && <Table isStacked columns={columns} rows={endings} />}
    </Card>
  )
}

function connectionFacts(device: DeviceItem, isLimited: boolean): Record<string, ComponentChildren> {
  const { gateway, topics = [] } = device
  if (gateway === undefined)
    return {
      Connected: device.connected,
      'Last connect': timeOf(device.lastConnect),
      'First connect': timeOf(device.firstConnect),
      Address: device.address ?? undefined,
    }
  return {
    Gateway: isLimited ? gateway.client : gatewayLink(gateway, device),
    'Gateway connected': gateway.connected,
    'Gateway address': device.address ?? undefined,
    Topics: <Code text={filtersText(topics)} />,
  }
}

/** Only MQTT clients are in the list of devices. */
function gatewayLink(
  { client, kind }: NonNullable<DeviceItem['gateway']>,
  { user, tenant }: DeviceItem,
): ComponentChildren {
  const text = visible(client, 120)
  if (kind === 'bridge') return <a href={linkTo('output', { name: client.slice('$bridge/'.length) })}>{text}</a>
  return kind === 'mqtt' ? <a href={linkTo('device', { client, user, tenant })}>{text}</a> : text
}

function RevokedNotice({ fingerprint }: { fingerprint: string }): VNode | null {
  const { data } = useAnswer(api.bans.list, { search: fingerprint })
  const isRevoked = data?.items.some(
    (ban) => ban.fingerprint === fingerprint && (ban.client ?? ban.user ?? ban.address ?? ban.tenant) === undefined,
  )
  if (!isRevoked) return null
  return (
    <p class="notice warn">
      The certificate that this device last used is revoked. <a href={linkTo('bans')}>Show the bans</a>
    </p>
  )
}

function Revoke({ device: { id, user = '', tenant = '' } }: OfDevice): VNode {
  const request = { id, user, tenant }
  // The device can connect with another certificate between the preview and the confirmation.
  let previewed: string | undefined
  const preview = async (values: Values): Promise<VNode> => {
    const chosen = values['fingerprint'] || undefined
    const { fingerprint, warnings } = await call(api.devices.revoke, {
      ...request,
      fingerprint: chosen,
      dryRun: true,
    }).catch((error: Error) => {
      throw certificatesIn(error)
        ? new Error('The device may be using several certificates. Choose the one to revoke.')
        : error
    })
    if (chosen === undefined) previewed = fingerprint
    return (
      <>
        <Facts of={{ Certificate: fingerprint }} />
        <Notices texts={warnings} />
      </>
    )
  }
  const run = async (values: Values): Promise<string | VNode> => {
    const { warnings } = await call(api.devices.revoke, { ...request, fingerprint: values['fingerprint'] || previewed })
    return outcomeOf(`Revoked the certificate of ${id}.`, { warnings })
  }
  const question = `Revoke the certificate of ${id}? The device is disconnected, and all nodes reject the certificate until you remove its ban.`
  return (
    <Action label="Revoke certificate" danger question={question} preview={preview} needsPreview previewsLive run={run}>
      <CertificateChoice request={request} />
    </Action>
  )
}

interface UsedCertificate {
  readonly fingerprint: string
  readonly use: string
}

/** The candidates, if the broker cannot tell which certificate to revoke. */
function certificatesIn(error: Error): readonly UsedCertificate[] | undefined {
  return error instanceof RequestError ? (error.problem.certificates as UsedCertificate[] | undefined) : undefined
}

function CertificateChoice({ request }: { request: InputOf<typeof api.devices.revoke> }): VNode | null {
  const [certificates, setCertificates] = useState<readonly UsedCertificate[]>()
  useEffect(() => {
    // The preview shows other errors.
    call(api.devices.revoke, { ...request, dryRun: true }).catch((error: Error) =>
      setCertificates(certificatesIn(error)),
    )
  }, [])
  if (!certificates) return null
  return (
    <fieldset class="radios">
      <legend>Certificate</legend>
      {certificates.map(({ fingerprint, use }) => (
        <Field
          label={`${fingerprint.slice(0, 16)}…: ${visible(use)}`}
          name="fingerprint"
          type="radio"
          value={fingerprint}
        />
      ))}
    </fieldset>
  )
}

function Forget({ device: { id, user = '', tenant = '', gateway } }: OfDevice): VNode {
  const done = async (): Promise<string> => {
    await goTo(linkTo('devices'))
    return `${id} was forgotten.`
  }
  const question = `Forget ${id} with its timestamps and attributes? Its session and user are kept, and it is listed again when it ${gateway ? 'reports' : 'is connected'}.`
  return (
    <Destructive
      label="Forget"
      question={question}
      route={api.devices.delete}
      input={() => ({ id, user, tenant })}
      done={done}
    />
  )
}

function Attributes({ device }: OfDevice): VNode {
  const { id, user = '', tenant = '', attributes, userAttributes = {} } = device
  const fixed = conditionTexts(useLogin().limit?.where ?? '').map((text) => parseCondition(text)?.name)
  const requestOf = (name: string, value: string | null) => ({ id, user, tenant, attributes: { [name]: value } })
  const valueField = (value: string): VNode => <Field label="Value" name="value" defaultValue={value} required />
  const removeOwn = (name: string): VNode => (
    <Destructive
      label="Remove"
      question={`Remove ${name} from ${id}?`}
      route={api.devices.set}
      input={() => requestOf(name, null)}
      done={(changed) =>
        Object.hasOwn(changed.attributes, name)
          ? `${name} now has the value inherited from the user.`
          : `Removed ${name}.`
      }
    />
  )
  const removeImported = (name: string): VNode => (
    <Destructive
      label="Remove"
      scope="admin"
      question={`${name} was imported with the user ${user}. Remove it from all devices of this user?`}
      route={api.access.importUsers}
      input={() => ({ attributes: [{ name: user, values: { [name]: null } }] })}
      done={() => `Removed ${name}.`}
    />
  )
  const actionsOf = ([name, old]: [string, string]): VNode => (
    <>
      <Action
        label="Edit"
        submit="Save"
        question={`Change ${name} of ${id}.`}
        run={({ value = '' }) => call(api.devices.set, requestOf(name, value)).then(() => `Set ${name}.`)}
      >
        {valueField(old)}
      </Action>
      {userAttributes[name] === old ? removeImported(name) : removeOwn(name)}
    </>
  )
  const columns: Column<[string, string]>[] = [
    { head: 'Attribute', cell: ([name]) => name },
    { head: 'Value', cell: ([, value]) => <Code text={value} /> },
    { head: 'Actions', cell: (row) => (fixed.includes(row[0]) ? undefined : actionsOf(row)), right: true },
  ]
  const add = (
    <Destructive
      label="Add attribute"
      danger={false}
      question="You can filter the device registry by attributes."
      route={api.devices.set}
      input={({ name = '', value = '' }) => requestOf(name, value)}
      done={(_, request) => `Set ${Object.keys(request.attributes)[0]}.`}
    >
      <Field label="Name" name="name" placeholder="e.g. site" required />
      {valueField('')}
    </Destructive>
  )
  return (
    <Card title="Attributes" actions={add}>
      <Table isStacked columns={columns} rows={Object.entries(attributes)} rowKey={([name]) => name}>
        None. Add one here, import them with the users, or take them from payloads with <code>devices.attributes</code>.
      </Table>
    </Card>
  )
}

function User({ device: { user, tenant, groups, gateway } }: OfDevice): VNode {
  const isAdmin = useScope('admin')
  if (user === undefined)
    return (
      <Card title="User">
        <Empty>The {gateway ? 'gateway' : 'device'} connects without a user name.</Empty>
        {groups.length > 0 && <Facts of={{ Groups: groups.join(', ') }} />}
      </Card>
    )
  const name = isAdmin ? <a href={linkTo('access', { user })}>{visible(user, 120)}</a> : user
  const groupLinks = groups.map((group, at) => (
    <>
      {at > 0 && ', '}
      <a href={linkTo('devices', { group, tenant })}>{visible(group, 120)}</a>
    </>
  ))
  return (
    <Card title="User" actions={<a href={linkTo('devices', { user, tenant })}>All its devices</a>}>
      <Facts of={{ Name: name, Groups: groups.length > 0 ? groupLinks : undefined, Tenant: tenant }} />
    </Card>
  )
}

function LastSession({ device: { user, tenant, missingExpiry }, client }: OfDevice & { client: string }): VNode {
  const found = usePolling(client, async () => {
    const session = await call(api.sessions.show, { id: client, user, tenant }).catch((error: Error) => {
      if (error.cause === 404) return undefined
      throw error
    })
    // Another user may have taken the client id since.
    return { session: session?.user === user ? session : undefined }
  })
  return (
    <Loaded from={found}>
      {({ session }) =>
        session ? (
          <Session session={session} isOnDevicePage />
        ) : (
          <Card title="Session">
            {missingExpiry && <MissingExpiry {...missingExpiry} />}
            <Empty>
              The device has no session, so ordinary messages are not queued for it. Commands wait for it until they
              expire.
            </Empty>
          </Card>
        )
      }
    </Loaded>
  )
}
