import type { VNode } from 'preact'
import { useRef } from 'preact/hooks'
import { useHasTenants } from '../in-use.ts'
import { Field } from './form.tsx'

/** Hidden on a broker without tenants, unless it has a value. */
export function TenantField({ value, placeholder }: { value?: string; placeholder?: string }): VNode | null {
  // Once visible it stays, because a form that lost the field would apply to all tenants.
  const isShown = useRef(false)
  if (useHasTenants() || value) isShown.current = true
  return isShown.current ? <Field label="Tenant" name="tenant" defaultValue={value} placeholder={placeholder} /> : null
}
