import type { RuleAnswer } from '../../broker/publish/admission/rule-test.ts'

/** No rule allows anything to a user who cannot log in. @param fault why it cannot; undefined: it can */
export function unlessRefused(answer: RuleAnswer, fault: string | undefined): RuleAnswer {
  if (fault === undefined) return answer
  const why = `the user cannot authenticate: ${fault}`
  const decisions = answer.decisions.slice(0, 1).map(({ action }) => ({ action, allowed: false, rule: undefined, why }))
  return { allowed: false, decisions, unusable: answer.unusable }
}
