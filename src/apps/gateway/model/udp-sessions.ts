/** A bounded table of UDP sessions that withstands a flood from forged source addresses. */

export interface UdpSession {
  /** The client's address group, or the tunnel through which it came. */
  readonly source: string;
  /** When the client last sent a datagram, in monotonic ms. Replies do not extend a session. */
  lastMs: number;
  hasReply: boolean;
  close(): void;
}

/**
 * A session is new until its client sends again after a reply, and established from then on. A full
 * table evicts a new session, unless those are less than a quarter of it. A flood of new sources can
 * therefore evict few established sessions, and new clients always find room. Within either kind, the
 * source with the most sessions loses one, so a client with many ports evicts only its own.
 */
export class UdpSessions<Session extends UdpSession> {
  readonly #sizeMax: number;
  /** Both maps start with the session that has been idle longest. */
  readonly #fresh = new Map<string, Session>();
  readonly #established = new Map<string, Session>();

  constructor(sizeMax: number) {
    this.#sizeMax = sizeMax;
  }

  get size(): number {
    return this.#fresh.size + this.#established.size;
  }

  /** Returns the session of a client that has just sent a datagram, if it has one. */
  touch(key: string, nowMs: number): Session | undefined {
    const session = this.#fresh.get(key) ?? this.#established.get(key);
    if (session === undefined) return undefined;
    this.#fresh.delete(key);
    this.#established.delete(key);
    session.lastMs = nowMs;
    (session.hasReply ? this.#established : this.#fresh).set(key, session);
    return session;
  }

  add(key: string, session: Session): void {
    if (this.size >= this.#sizeMax) {
      const sessions = this.#fresh.size * 4 < this.#sizeMax ? this.#established : this.#fresh;
      const [oldest] = Map.groupBy(sessions, ([, { source }]) => source)
        .values()
        .reduce((most, own) => (own.length > most.length ? own : most), []);
      if (oldest) this.remove(...oldest);
    }
    this.#fresh.set(key, session);
  }

  /** Closes the session, unless it has already been removed. */
  remove(key: string, session: Session): void {
    for (const sessions of [this.#fresh, this.#established])
      if (sessions.get(key) === session && sessions.delete(key)) session.close();
  }

  removeWhere(isEnded: (session: Session) => boolean): void {
    for (const [key, session] of [...this.#fresh, ...this.#established])
      if (isEnded(session)) this.remove(key, session);
  }
}
