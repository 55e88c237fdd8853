// Only a connection through a proxy loads the library.
export { SocksClient } from 'socks'
