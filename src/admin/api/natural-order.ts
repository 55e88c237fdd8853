export { naturalOrder } from '../../base/util/natural-order.ts'
