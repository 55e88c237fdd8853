/** Before the topic of a birth, for its retained copy. */
export const certificatePrefix = '$sparkplug/certificates/'

/** The state of a host application is JSON, or text before version 3.0. */
export const isStateTopic = (name: string): boolean => /(?:^|(?:^|\/)spBv1\.0\/)STATE\/[^/]+$/.test(name)
