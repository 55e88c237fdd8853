import type { LostGateway, LostSource, Outage } from '../../fleet/devices/census.ts'
import type { AttributeValue, ListGap } from '../../fleet/devices/device.ts'
import type { SilentCounts, ValueOutage } from '../../fleet/devices/value-outages.ts'
import { pastedArgument } from '../../base/message/pasted-argument.ts'
import { equalsCondition } from '../api/attribute-conditions.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { connectedText, gapRemedy, gapSubject } from '../devices/gaps.ts'
import { type AlarmCause, maxPerKind, namesText, shortened } from './alarm.ts'
import { plural } from '../../base/util/quantities.ts'

const remedy =
  'check what they have in common (godwit devices summary --state silent --by ATTRIBUTE); ' +
  'if such pauses are normal, raise devices.silentAfter'
const refusedRemedy = 'correct the credentials or permissions that the broker rejects'

export function deviceAlarms(outages: readonly Outage[]): AlarmCause[] {
  // Two more than fit are enough for the alarm that stands for the others.
  return outages.slice(0, maxPerKind + 2).map((outage) => {
    const { group, tenant, isOfAll, silent, refused, of } = outage
    const names = definedOnly({ group: group && shortened(group), tenant })
    const places = [
      ...(names.group === undefined ? [] : [`in group ${names.group}`]),
      ...(group === undefined && !isOfAll ? ['without a group'] : []),
      ...(tenant === undefined ? [] : [`of ${namesText({ tenant })}`]),
    ]
    const flags = Object.entries(names).map(([flag, name]) => ` --${flag} ${quoted(name)}`)
    const who = [`${silent} of ${of} devices`, ...places].join(' ')
    const states = [...(silent > refused ? ['silent'] : []), ...(refused > 0 ? ['refused'] : [])]
    const lists = states.map((state) => `godwit devices ls --state ${state}${flags.join('')}`)
    return {
      alarm: 'devices-silent',
      ...(flags.length > 0 && { names }),
      text: `${who} ${conditionText(outage, 'have gone silent')}: see ${lists.join(' and ')}`,
      remedy: [...(refused > 0 ? [refusedRemedy] : []), ...(silent > refused ? [remedy] : [])].join('; '),
    }
  })
}

export function valueAlarms(outages: readonly ValueOutage[]): AlarmCause[] {
  return outages.slice(0, maxPerKind + 2).map((outage) => {
    const { attribute, value, tenant, silent, refused, of } = outage
    const where = pastedArgument(equalsCondition(attribute, value)) ?? 'NAME=VALUE'
    const [place, flag] = tenant === undefined ? ['', ''] : [` of ${namesText({ tenant })}`, ` --tenant ${tenant}`]
    const list = (state: string): string => `godwit devices ls --state ${state} --where ${where}${flag} lists`
    const steps = [
      ...(refused > 0 ? [refusedRemedy, `${list('refused')} the devices that are locked out, with the reason`] : []),
      ...(silent > refused ? [`check the power and network of the devices that ${list('silent')}`] : []),
    ]
    return {
      alarm: 'devices-silent',
      reason: 'attribute',
      names: definedOnly({ attribute, value, tenant }),
      text: `${silent} of ${plural(of, 'device')} with ${valueText(outage)}${place} ${conditionText(outage, silent === 1 ? 'is silent' : 'are silent')}`,
      remedy: [...steps, 'remove retired devices with godwit devices rm'].join('; '),
    }
  })
}

/** A device that the broker rejects has power and a network, so the alarm must not only call it silent. */
function conditionText({ silent, refused }: SilentCounts, whenSilent: string): string {
  const lockedOut = `${refused === 1 ? 'is' : 'are'} locked out`
  if (refused === 0) return whenSilent
  return refused === silent ? lockedOut : `${whenSilent}, of which ${refused} ${lockedOut}`
}

/** Devices choose their values, so the quotes keep one from posing as part of the message. */
function valueText({ attribute, value }: AttributeValue): string {
  return `${attribute} ${JSON.stringify(value)}`
}

export function gatewayAlarms(gateways: readonly LostGateway[]): AlarmCause[] {
  return gateways.slice(0, maxPerKind + 2).map(({ client, user, tenant, reason, silent, values }) => {
    const names = definedOnly({ client: shortened(client), user: user && shortened(user), tenant })
    const shared = values.length === 0 ? '' : ` with ${values.map(valueText).join(' and ')}`
    const why = reason === undefined ? '' : ` (${reason})`
    return {
      alarm: 'devices-silent',
      reason: 'gateway',
      names,
      text: `${namesText(names)} is the gateway for ${plural(silent, 'silent device')}${shared}, and is not connected${why}`,
      remedy:
        'check the gateway and its network; godwit events --type refused shows whether it is locked out; ' +
        'if it now connects as a different user, remove its devices with godwit devices rm',
    }
  })
}

/** The registry has one entry for a name that several sites of a user have, and that entry stays active. */
export function sharedNameAlarms(sources: readonly LostSource[]): AlarmCause[] {
  return sources.slice(0, maxPerKind + 2).map(({ client, place, user, tenant, id, devices }) => {
    const names = definedOnly({ client: client && shortened(client), user: user && shortened(user), tenant })
    const who = shortened(id) + (devices > 1 ? ` and ${plural(devices - 1, 'other device')}` : '')
    const where = place ? ` below ${shortened(place)}` : ''
    return {
      alarm: 'devices-silent',
      reason: 'shared-name',
      names,
      text:
        client === undefined
          ? `too many gateways report for ${who}: godwit cannot tell whether one of them has stopped`
          : `the reports for ${who} through ${namesText(names)}${where} have stopped, while another gateway still uses the same name`,
      remedy:
        'if the name stands for several devices, check each of them; to list them separately, put the site into the topic, and match ' +
        'it as a part of the name with %d+ in devices.topics; if it is one device that has moved, remove it with godwit devices rm',
    }
  })
}

/** The list has no entry that could fall silent for these clients. */
export function namelessAlarms(overdue: readonly ListGap[]): AlarmCause[] {
  return overdue.slice(0, maxPerKind + 2).map((gap) => ({
    alarm: 'devices-silent',
    reason: 'nameless',
    names: definedOnly({ user: shortened(gap.user!), tenant: gap.tenant }),
    text: `${gapSubject(gap)}, and only ${connectedText(gap)}: godwit cannot tell who is missing`,
    remedy: `${gapRemedy}; a closed tool with this user, such as MQTT Explorer, also counts as missing`,
  }))
}

export function deviceCertificateAlarms(devices: number): AlarmCause[] {
  if (devices === 0) return []
  return [
    {
      alarm: 'device-certificates',
      text: `${plural(devices, 'device')} last connected with a certificate that expires soon or has expired`,
      remedy:
        'list them with godwit devices ls --certificate-expiring, and renew their certificates; ' +
        'a renewal appears when the device reconnects; remove retired devices with godwit devices rm',
    },
  ]
}

/** For a shell. */
function quoted(name: string): string {
  return /^[\w.:@/-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`
}
