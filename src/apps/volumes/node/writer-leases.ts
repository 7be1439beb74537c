/** Node module for the source and the witnesses of a writer lease. See ../model/writer-leases.ts. */

import type { Gossip } from '../../../cluster/membership/gossip/node/gossip.ts';
import type { Fence } from '../../../core/worker/model/fence.ts';
import type { FrozenAttempts } from '../../../core/worker/model/frozen-attempts.ts';
import type { Attempt, AttemptHook } from '../../../core/worker/node/attempt-hook.ts';
import type { Worker } from '../../../core/worker/node/worker.ts';
import type { AttemptKey, VolumeJobs } from '../../../execution/ports.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import { covers, fenceAt, type SavedLeases, type WriterLease } from '../model/writer-leases.ts';
import type { WriterLeaseAdapters } from '../ports.ts';
import { writerGuards } from './writer-guards.ts';

interface Deps {
  readonly gossip: Pick<Gossip, 'serf' | 'views' | 'responders'>;
  readonly link: Pick<LinkClient, 'generation'>;
  readonly worker: () => Pick<Worker, 'setFences' | 'running' | 'find' | 'replicas'>;
  readonly frozen: FrozenAttempts;
}

const queryName = 'muster-writer-lease';
const checkMs = 1000;
const payloadOf = ({ id, source_id: sourceId }: WriterLease) => Buffer.from(`${id} ${sourceId}`);

export function writerLeasesModule(
  context: NodeContext,
  {
    leaseFile,
    volumeJobs,
  }: WriterLeaseAdapters & { readonly volumeJobs: Pick<VolumeJobs, 'setGuards'> },
  { gossip, link, worker, frozen }: Deps,
) {
  const {
    clock,
    log,
    identity: { nodeId },
  } = context;
  const guards = writerGuards(context, volumeJobs, worker);
  let saved: SavedLeases = { leases: [], open_ended: [] };
  let writes = Promise.resolve();
  let startedMs = 0;
  let checkedAt = 0;
  let cancelCheck = () => {};
  /** The link on which `saved` arrived. Any other may lead to a controller that has promoted a copy. */
  let listedOn = -1;
  let acknowledgedMs = Number.NEGATIVE_INFINITY;
  let fences = new Map<string, Fence>();
  /** By id, the last renewal that this node has received as a source, and sent as a witness. */
  const [received, sent] = [new Map<string, number>(), new Map<string, number>()];
  const querying = new Set<string>();
  /** By id, whether the witness was last seen to shut down. Gossip forgets such a member after a day. */
  const hasLeft = new Map<string, boolean>();

  const own = () => saved.leases.filter((lease) => lease.source_id === nodeId);
  const renew = (id: string, atMs: number) =>
    received.set(id, Math.max(atMs, received.get(id) ?? atMs));
  const witnessesOf = ({ witness_ids: ids }: WriterLease) =>
    gossip.views().filter((member) => ids.includes(member.node_id ?? ''));

  const updateGuards = (isForced = false) =>
    guards.update(saved.leases, ({ id }) => received.get(id), isForced);
  const unguarded = () => new MusterError('UNAVAILABLE', 'failed to guard the writer leases');
  const isWriter = ({ assignment }: Attempt) => own().some((it) => covers(it, assignment.spec));

  /** A guard may have stopped these attempts, and needs a moment to notice a renewal. */
  function suspendHealthChecks(keys: readonly AttemptKey[]): void {
    if (keys.length > 0)
      clock.after(3 * checkMs, frozen.add(keys.map((it) => `${it.taskId}.${it.attempt}`)));
  }

  const hook: AttemptHook = {
    name: 'writer-leases',
    // The guard must know an attempt before its launch, because the daemon can die right after that.
    async prepare(attempt) {
      if (isWriter(attempt) && !(await updateGuards(true))) throw unguarded();
      return undefined;
    },
    async adopt(attempt) {
      if (isWriter(attempt)) suspendHealthChecks([attempt.assignment]);
    },
    started(attempt) {
      if (isWriter(attempt)) void updateGuards(true);
    },
  };

  function save(next: SavedLeases): Promise<void> {
    saved = next;
    writes = writes.catch(() => undefined).then(() => leaseFile.write(next));
    return writes;
  }

  /** Never rejects. */
  async function requestRenewal(lease: WriterLease): Promise<void> {
    const [{ id }, sentMs, witnesses] = [lease, clock.now(), witnessesOf(lease)];
    if (witnesses.length > 0) hasLeft.set(id, witnesses.at(-1)?.status === 'left');
    if (lease.outlasts_witness && fences.get(id) === null && hasLeft.get(id)) renew(id, sentMs);
    if (querying.has(id) || witnesses.length === 0) return;
    const nodes = witnesses.map(({ name }) => name);
    querying.add(id);
    await gossip.serf
      ?.query(
        { name: queryName, payload: payloadOf(lease), filter: { nodes } },
        { responded: (from) => void (nodes.includes(from) && renew(id, sentMs)) },
      )
      .catch(() => undefined);
    querying.delete(id);
  }

  function check(): void {
    cancelCheck();
    const [nowMs, leases, before] = [clock.now(), own(), fences];
    fences = new Map();
    for (const lease of leases) {
      const { id, lease_ms: leaseMs, services } = lease;
      // The monotonic clock stands still while the machine is suspended.
      if (before.has(id) && clock.wallNow() - checkedAt > leaseMs)
        received.set(id, Number.NEGATIVE_INFINITY);
      const renewedMs = received.get(id);
      const fence = fenceAt(nowMs, { startedMs, renewedMs, leaseMs });
      fences.set(id, fence);
      if (fence === 'expired' && before.get(id) !== fence)
        log.warn('pausing replicated services, because their copy could be promoted', { services });
      if (renewedMs === undefined || nowMs - renewedMs > leaseMs / 3) void requestRenewal(lease);
    }
    checkedAt = clock.wallNow();
    const fenced = leases.filter(({ id }) => fences.get(id));
    worker().setFences(
      (spec) => fences.get(fenced.find((it) => covers(it, spec))?.id ?? '') ?? null,
    );
    suspendHealthChecks(fenced.flatMap(guards.writersOf));
    void updateGuards();
    if (leases.length > 0) cancelCheck = clock.after(checkMs, check);
  }

  /** The controller has acknowledged a message that was sent at this time. */
  function acknowledged(sentMs: number): void {
    acknowledgedMs = sentMs;
    hasLeft.clear();
    if (link.generation === listedOn) for (const { id } of own()) renew(id, sentMs);
  }

  const module: NodeModule = {
    async start() {
      try {
        const found = await leaseFile.read();
        saved = found ?? saved;
        // The previous daemon may have died before it removed the guard of its last lease.
        if (found?.leases.length === 0) void updateGuards(true);
      } catch (error) {
        log.error('failed to read the writer leases', { problem: errorText(error) });
      }
      startedMs = clock.now();
      gossip.responders.set(queryName, (payload) => {
        const lease = saved.leases.find((it) => !it.is_revoked && payloadOf(it).equals(payload));
        if (lease) sent.set(lease.id, clock.now());
        return lease && Uint8Array.of(1);
      });
      check();
    },
    async stop() {
      cancelCheck();
      gossip.responders.delete(queryName);
      const ids = saved.leases.flatMap(({ id, ...lease }) => {
        const mayRun =
          lease.is_source_online || clock.now() - (sent.get(id) ?? -Infinity) < lease.lease_ms;
        return lease.outlasts_witness && lease.source_id !== nodeId && mayRun ? id : [];
      });
      if (ids.length > 0)
        void save({ ...saved, open_ended: [...new Set([...saved.open_ended, ...ids])] });
      await writes.catch((error: unknown) =>
        log.error('failed to save the writer leases', { problem: errorText(error) }),
      );
    },
    linkHandlers: {
      async writer_leases({ leases }) {
        const next = new Map(leases.map((lease) => [lease.id, lease]));
        const moved = own().filter(({ id }) => (next.get(id)?.source_id ?? nodeId) !== nodeId);
        worker().setFences((spec) => (moved.some((it) => covers(it, spec)) ? 'superseded' : null));
        for (const times of [received, sent])
          for (const id of times.keys()) if (!next.has(id)) times.delete(id);
        const openEnded = saved.open_ended.filter((id) => next.get(id)?.is_source_online === false);
        const written = save({ leases, open_ended: openEnded });
        listedOn = link.generation;
        acknowledged(acknowledgedMs);
        check();
        await written;
        // After an error, the controller sends the list again, and does not rely on it.
        if (!(await updateGuards())) throw unguarded();
        return {};
      },
      async writer_lease_check({ id }) {
        // The previous daemon may have renewed the lease until this one started.
        const ageMs = clock.now() - (sent.get(id) ?? startedMs);
        return { age_ms: saved.open_ended.includes(id) ? null : ageMs };
      },
    },
  };
  return {
    ...module,
    hook,
    acknowledged,
    writerCount: () => own().flatMap(guards.writersOf).length,
    registration: () => ({ writer_leases: saved.leases.length }),
  };
}
