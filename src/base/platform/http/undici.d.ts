// The modules behind two exports of undici. Its main module would add fetch and WebSocket to the bundle, and would set the global
// dispatcher of an application that embeds the broker.

declare module 'undici/lib/dispatcher/pool.js' {
  export { Pool as default } from 'undici'
}

declare module 'undici/lib/core/connect.js' {
  export { buildConnector as default } from 'undici'
}
