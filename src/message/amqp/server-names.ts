// The names that the broker gives to queues.

export const generatedPrefix = 'amq.gen-'
/** A client consumes from this name to get direct replies. The name of its queue continues with a dot. */
export const directReplyName = 'amq.rabbitmq.reply-to'

/** Rules match whole levels, so they know all queues that the broker has named by this one name. */
export function nameInRules(name: string): string {
  return name.startsWith(generatedPrefix) || name.startsWith(`${directReplyName}.`) ? 'amq.gen' : name
}
