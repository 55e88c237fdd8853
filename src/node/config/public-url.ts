import { z } from 'zod'

const shape =
  'must be a URL like https://mqtt.example.com/ or https://example.com/godwit/, without user, query and fragment'

/** The result is written as browsers do, and ends with a slash. */
export const publicUrl = z
  .string(shape)
  .refine((text) => URL.canParse(text) && /^https?:\/\/[^/@?#;\s]+(\/[^?#;\s]*)?$/i.test(text), {
    error: shape,
    abort: true,
  })
  .refine(
    (text) => !/^\/(v1|assets)(\/|$)|\/\//.test(new URL(text).pathname),
    'its path must not contain //, or begin with /v1 or /assets, which the REST API uses itself',
  )
  .overwrite((text) => (URL.canParse(text) ? new URL(text).href.replace(/\/?$/, '/') : text))
