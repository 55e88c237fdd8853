/** The version of this package; a test holds it against package.json. */
export const version = '0.10.0'
