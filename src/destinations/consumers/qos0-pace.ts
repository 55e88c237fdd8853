const stepMs = 100

/**
 * A message leaves a queue when it is sent with QoS 0, and nothing tells whether the client has read it. So the number of
 * messages that a connection has got begins with one, and doubles at most once in `stepMs`. A client that leaves after a few
 * messages then loses only a few more.
 */
export class Qos0Pace {
  #sent = 0
  #limit = 0
  #nextStepMs = 0
  readonly #clock: { now(): number }

  constructor(clock: { now(): number }) {
    this.#clock = clock
  }

  get allowsMore(): boolean {
    return this.#sent < this.#limit || this.#clock.now() >= this.#nextStepMs
  }

  count(): void {
    if (this.#sent++ < this.#limit) return
    this.#limit = 2 * this.#limit || 1
    this.#nextStepMs = this.#clock.now() + stepMs
  }
}
