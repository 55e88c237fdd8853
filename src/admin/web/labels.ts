// The REST API names its own fields and the CLI's flags in errors. The dashboard shows the labels of its forms instead.

/** Labels by the name of the request's field. */
export type Labels = ReadonlyMap<string, string>

/** The field at the start of a message, after the objects that contain it: `messages.0: topic: `, `to.where: `. */
const leadingPath =
  /^(?:no message was accepted: )?(?:(?:definition|messages|to|who)(?:\.\d+)?(?:\.|: ))*(\w+)(?:\.\d+)?: /
/** Quoted values and whole commands are matched so that they stay as they are. */
const reference =
  /"(?:\\.|[^"\\])*"|\bgodwit [^;,.]*| \((?:--[a-z-]+|answer|[a-z]+[A-Z]\w*(?:, \w+)*)\)|(?<![\w./-])(?:--[a-z-]+|[a-z]+[A-Z]\w*)/g

export function withLabels(message: string, labels: Labels): string {
  const [path = '', field = ''] = leadingPath.exec(message) ?? []
  const label = labels.get(field) ?? (field === 'to' ? 'Devices' : undefined)
  const rest = message.slice(path.length).replace(reference, (text) => referenceText(text, labels))
  return label === undefined ? path + rest : `${label}: ${rest}`
}

function referenceText(text: string, labels: Labels): string {
  if (text.startsWith(' (--')) return ''
  // The parentheses after a flag repeat it as a field.
  if (text.startsWith(' (')) return labels.has(/\w+/.exec(text)![0]) ? '' : text
  const label = labels.get(text.replace(/^--/, '').replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase()))
  return label === undefined ? text : `"${label}"`
}
