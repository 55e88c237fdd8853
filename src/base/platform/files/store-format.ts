/**
 * The format of the data directory, its index and the records of its log that this version writes. After raising it, run
 * `npm run golden`. This version also reads the older formats:
 *
 *   1   the index is in LMDB
 *   2   retained messages may have a stamp, and an empty one records that its topic was cleared
 *   3   times are those of `StoreTime`, and the log records changes of the wall clock
 *   4   segments of the log may have any size, and the index has its own files
 *   5   tables; recipients may have an arrival time and an annotation
 *   6   buffers of outputs; messages may have a sender note; sessions may name a listener
 *   7   sessions and stored publishers may have an account, and retained messages an owner; the tables from 100 on
 *   8   partitions, and the records, producers and commits of Kafka clients; the tables from 130 on
 *   9   known devices; the tables from 150 on
 *   10  the origin of a message has tagged fields, also in the segments of streams and in dead letters; the tables from 160 on
 *   11  sessions record since when they are offline; the tables of devices, commands and used passwords
 *   12  rows of nameless clients; further reasons of commands; the messages for sessions that a node has lost;
 *       devices behind gateways; conditions on answers; the publishers of stored messages; Kafka transactions;
 *       policies, CC, and delayed and hash exchanges of AMQP
 *   13  reservations, times for answers and the reason `nameless-client` of commands; messages name the command that they follow;
 *       dead letters of delayed messages; the table `listed-names`; the index has the time of each retained message
 *   14  dead letters of denied messages; the table `restricted-listeners`; `allowQos0` of queues and streams;
 *       the tables `alarm-events`, `api-tokens`, `desired` and `desired-attempts`
 */
export const format = 14
