import { defaultReconnectLoops } from '../../clients/access/bans/reconnect-loops.ts'
import { duration, wholeNumber } from '../../admin/api/fields.ts'
import { object } from './schema-parts.ts'

export const reconnectLoopsSchema = object(
  {
    connections: wholeNumber(2, 1_000_000)
      .default(defaultReconnectLoops.connections)
      .describe('Number of connections from one client to one node that counts as a reconnect loop.'),
    seconds: duration(1, 86_400)
      .default(defaultReconnectLoops.seconds)
      .describe('Time window in which those connections must end.'),
    banSeconds: duration(1, 2_592_000)
      .optional()
      .describe('How long such a client is banned. Default: it is listed but not banned.'),
  },
  'a map with connections, seconds or banSeconds',
)
