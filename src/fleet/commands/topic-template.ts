// The dashboard uses this file too, so it imports nothing.

const placeholder = /%[ucd%]/g
const unsafeName = /^\$|[+#\0]/

/** The topic for one device. Undefined: a name that the template needs is missing, or would change the levels of the topic. */
export function topicFor(
  template: string,
  user: string | undefined,
  clientId: string | undefined,
  deviceId?: string,
): string | undefined {
  let isValid = true
  const topic = template.replace(placeholder, (found) => {
    const name = found === '%%' ? '%' : found === '%u' ? user : found === '%c' ? clientId : deviceId
    // Only a name from a topic, which is neither the user nor the client id, may have several levels.
    isValid &&= !!name && !unsafeName.test(name) && !(name.includes('/') && (name === user || name === clientId))
    return name ?? ''
  })
  return isValid ? topic : undefined
}

export function namesDevice(template: string): boolean {
  return template.match(placeholder)?.includes('%d') === true
}

/** What a topic has at the place of the first `%d`. The rest of the topic is not compared. */
export function deviceIn(
  topic: string,
  template: string,
  user: string | undefined,
  clientId: string,
): string | undefined {
  const mark = '\u0001'
  const filled = topicFor(template, user, clientId, mark) ?? ''
  const start = filled.indexOf(mark)
  if (start < 0) return undefined
  const marks = filled.split(mark).length - 1
  return topic.slice(start, start + 1 + (topic.length - filled.length) / marks)
}
