import { lazyModule } from '../process/descriptors.ts'
import type { SqlConnect } from './connection.ts'

const drivers = {
  postgres: lazyModule(() => import('../postgres/queries.ts')),
  mysql: lazyModule(() => import('../mysql/queries.ts')),
}

/** Loads the driver at its first use. */
export const connectSql: SqlConnect = async (access, signal, ended) => {
  const { connect } = await drivers[access.dialect]()
  signal.throwIfAborted()
  return connect(access, signal, ended)
}
