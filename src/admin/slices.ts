export { type SliceClock, Slices } from '../access/steps.ts'
