/** Sends writer leases to nodes, and revokes them before a promotion. See ../model/writer-leases.ts. */
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Application, ReplicationRecord } from '../model/replication.ts';
import type { WriterLease } from '../model/writer-leases.ts';
import type { TransferDeps } from './transfers.ts';

interface Deps extends Pick<TransferDeps, 'clock' | 'links' | 'queue'> {
  records(): readonly ReplicationRecord[];
  applicationOf(record: ReplicationRecord): Application;
  update(id: string, change: Partial<ReplicationRecord>): Promise<void>;
  controllerIds(): readonly string[];
}

const pollMs = 250;

export class WriterLeases {
  readonly #deps: Deps;
  readonly #revoked = new Set<string>();
  /** The last list that was sent on each control link. */
  readonly #sent = new WeakMap<
    object,
    { text: string; isSaved: Promise<boolean>; wasSaved?: boolean }
  >();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  #node(id: string) {
    return this.#deps.queue.dispatcher.node(id);
  }

  /** The node of the copy, and a third node if the loss of that one would also leave no controller. */
  #witnessesOf({ fromId, toId, witnessIds = [] }: ReplicationRecord): readonly string[] {
    if (!this.#node(fromId)?.online) return [...new Set([toId, ...witnessIds])];
    if (!this.#isNeededToLead(toId)) return [toId];
    const { links } = this.#deps;
    const third = [...witnessIds.toReversed(), ...links.nodeIds].find((id) => {
      const node = this.#node(id);
      if (id === fromId || id === toId || !links.maySend(id, 'writer_leases')) return false;
      return (
        node?.online &&
        node.contact.gossip === 'alive' &&
        !node.isEphemeral &&
        node.registration?.writer_leases !== undefined
      );
    });
    return third === undefined ? [toId] : [toId, third];
  }

  #isNeededToLead(nodeId: string): boolean {
    const ids = this.#deps.controllerIds();
    return ids.length < 3 && ids.includes(nodeId);
  }

  /** Whether the services pause if the node of the copy fails. */
  dependsOnCopy(record: ReplicationRecord): boolean {
    return this.#isNeededToLead(record.toId) && this.#witnessesOf(record).length === 1;
  }

  #leaseOf(record: ReplicationRecord): WriterLease {
    const { id, fromId, witnessIds = [], leaseMs = defaultTiming.leaseMs } = record;
    const { services, volumes } = this.#deps.applicationOf(record);
    return {
      id,
      source_id: fromId,
      is_source_online: this.#node(fromId)?.online ?? false,
      // A source may only use the witnesses that the store names.
      witness_ids: this.#witnessesOf(record).filter(
        (it) => it === record.toId || witnessIds.includes(it),
      ),
      is_revoked: this.#revoked.has(id),
      outlasts_witness: this.dependsOnCopy(record),
      lease_ms: leaseMs,
      services: services.map(({ name }) => name),
      volumes: [...volumes],
    };
  }

  #send(nodeId: string, all = this.#deps.records().map((it) => this.#leaseOf(it))) {
    const { links } = this.#deps;
    const [link, count] = [links.get(nodeId), this.#node(nodeId)?.registration?.writer_leases];
    if (!link || count === undefined) return undefined;
    const leases = all.filter((it) => it.source_id === nodeId || it.witness_ids.includes(nodeId));
    const [text, last] = [JSON.stringify(leases), this.#sent.get(link)];
    if (last ? last.text === text && last.wasSaved !== false : count + leases.length === 0)
      return last;
    const isSaved = links.request(nodeId, 'writer_leases', { leases }).then(
      () => true,
      () => false,
    );
    const sent: typeof last = { text, isSaved };
    void isSaved.then((wasSaved) => Object.assign(sent, { wasSaved }));
    this.#sent.set(link, sent);
    return sent;
  }

  /** Sends the lists that have changed, and stores the witnesses that each source may be using. */
  async sync(): Promise<void> {
    const all = this.#deps.records().map((it) => this.#leaseOf(it));
    const current = new Set(this.#deps.links.nodeIds.filter((id) => this.#send(id, all)?.wasSaved));
    const updates = this.#deps.records().map(async (record) => {
      const from = this.#node(record.fromId);
      if (!from?.online || !current.has(from.id) || this.#revoked.has(record.id)) return;
      await this.#deps.update(record.id, {
        witnessIds: this.#witnessesOf(record),
        leaseMs: from.contact.leaseMs,
      });
    });
    await Promise.all(updates);
  }

  /** Waits until a source has saved its leases: first without a new witness, and then with it. */
  async deliver(sourceId: string): Promise<void> {
    await this.#send(sourceId)?.isSaved;
    await this.sync();
    await this.#send(sourceId)?.isSaved;
  }

  /** Makes the witnesses stop renewing the lease, until the result is disposed. */
  revoke(id: string): Disposable {
    this.#revoked.add(id);
    return { [Symbol.dispose]: () => void this.#revoked.delete(id) };
  }

  /** Waits until a revoked lease has expired. Rejects with CONFLICT if the source may write even then. */
  async untilExpired(record: ReplicationRecord, signal: AbortSignal): Promise<void> {
    const { clock, links } = this.#deps;
    const { id, anchor, fromId, witnessIds, leaseMs = defaultTiming.leaseMs } = record;
    const from = this.#node(fromId);
    const name = from?.name ?? 'the removed node';
    const refusal = (cause: string) =>
      new MusterError('CONFLICT', `${anchor.name} may still be running on ${name}`, {
        details: `${cause}; reconnect ${name}, or switch it off and pass --force`,
      });
    if (!witnessIds)
      throw refusal('it has not confirmed the lease that pauses replicated services');
    let renewedMs = from?.contact.lastContactMs ?? clock.now();
    for (const witnessId of witnessIds) {
      const witness = this.#node(witnessId)?.name ?? 'a removed node';
      if (!(await this.#send(witnessId)?.isSaved))
        throw refusal(`${witness} can renew its lease, and is offline or outdated`);
      const { age_ms: ageMs } = await links.request(witnessId, 'writer_lease_check', { id });
      if (ageMs === null) throw refusal(`it has not connected since ${witness} was shut down`);
      renewedMs = Math.max(renewedMs, clock.now() - ageMs);
    }
    while (clock.now() < renewedMs + leaseMs + defaultTiming.exclusiveMarginMs) {
      if (from?.online) return;
      signal.throwIfAborted();
      await new Promise<void>((resolve) => clock.after(pollMs, resolve));
    }
  }
}
