/** API handlers for pools. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import { MusterError } from '../../../lib/errors.ts';
import { isPortableSystem, needsLinux } from '../../../lib/operating-system.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import { noSuch } from '../../../platform/store/controller/collection.ts';
import type { pools as endpoints, PoolView } from '../api.ts';
import { poolLimits } from '../limits.ts';
import { poolNamePattern, poolNameRule } from '../model/definition.ts';
import type { Pools, PoolsDeps } from './pools.ts';
import type { PoolRecord } from './records.ts';

export function poolOperations(
  pools: Pools,
  {
    nodeDirectory,
    links,
    enrolment,
    clock,
  }: Pick<PoolsDeps, 'nodeDirectory' | 'links' | 'enrolment' | 'clock'>,
  access: Authoriser,
): Operations<typeof endpoints, Call> {
  function find(name: string): PoolRecord {
    const pool = pools.get(name);
    if (pool !== undefined) return pool;
    const names = pools.all.map((one) => one.name);
    throw noSuch('pool', name, names);
  }

  function view(pool: PoolRecord, caller: AuthenticatedCaller): PoolView {
    const { name, state, offer, failures, lastFailure: failure } = pool;
    const seesOutput = access.may(caller, 'pool.readOutput');
    const status = `the pool ${pools.obstacleOf(pool) ?? 'starts workers when tasks are waiting'}`;
    const stopProblem = pools.stopProblemOf(name);
    const stopText =
      stopProblem === null ? null : `the provider cannot stop a worker: ${stopProblem}`;
    const problem = seesOutput ? (stopText ?? pools.problemOf(name)) : null;
    return {
      name,
      state,
      status: problem === null ? status : `${status}: ${problem}`,
      node: enrolment.node(pool.nodeId)?.name ?? pool.nodeId,
      trusted: !pool.isUntrusted,
      provider: offer.provider,
      max: offer.max,
      cpus: offer.cpus,
      memory_bytes: offer.memory_bytes,
      disk_bytes: offer.disk_bytes ?? 0,
      gpus: offer.gpus,
      gpu_memory_bytes: offer.gpu_memory_bytes,
      architecture: offer.architecture,
      tags: offer.tags,
      sandbox: offer.sandbox,
      wall_time_ms: offer.wall_time_ms,
      idle_timeout_ms: offer.idle_timeout_ms,
      join_timeout_ms: offer.join_timeout_ms,
      workers: pools.workersOf(name).map((worker) => ({
        id: worker.id,
        state: worker.state,
        tasks_running: pools.tasksOn(worker.id),
        created_at: isoTime(worker.createdAt),
      })),
      failures,
      last_failure: failure && {
        ...failure,
        output: seesOutput ? failure.output : null,
        at: isoTime(failure.at),
      },
    };
  }

  /** Throws unless a pool may be added with these values. Returns the pool that it would update. */
  function checkAdd({ name, nodeId, isUntrusted, offer }: PoolRecord): PoolRecord | undefined {
    const known = pools.get(name);
    if (known === undefined) {
      if (pools.all.length < poolLimits.poolsMax) return undefined;
      throw new MusterError('RESOURCE_EXHAUSTED', 'there are too many pools', {
        details: `the limit is ${poolLimits.poolsMax}`,
        suggestion: 'remove one: muster pools remove NAME',
      });
    }
    const isSame =
      known.nodeId === nodeId &&
      known.isUntrusted === isUntrusted &&
      known.offer.provider === offer.provider;
    if (isSame) return checkNotRemoving(known);
    throw new MusterError('CONFLICT', `the pool ${name} already exists`, {
      details: 'its node, its provider and its trust cannot be changed',
      suggestion: `choose another name, or first run: muster pools remove ${name}`,
    });
  }

  return {
    list: (_input, { caller }) => pools.all.map((pool) => view(pool, caller)),
    show: ({ id }, { caller }) => view(find(id), caller),
    async add({ name, node, untrusted: isUntrusted = false }, { caller, commit }) {
      if (!poolNamePattern.test(name)) {
        throw new MusterError('INVALID_ARGUMENT', 'the name of the pool is not valid', {
          suggestion: poolNameRule,
        });
      }
      const { id: nodeId } = nodeDirectory.find(node);
      if (enrolment.node(nodeId)?.isEphemeral) {
        throw new MusterError('CONFLICT', 'an ephemeral worker cannot run a provider', {
          suggestion: 'define the pool on a permanent node',
        });
      }
      if (isPortableSystem(nodeDirectory.live(nodeId)?.platform ?? ''))
        throw needsLinux('running the provider of a pool');
      const offer = await links.request(nodeId, 'pool_offer_request', { pool: name });
      const added: PoolRecord = {
        name,
        nodeId,
        offer,
        isUntrusted,
        state: 'active',
        createdAt: clock.wallNow(),
        failures: 0,
        lastFailure: null,
      };
      checkAdd(added);
      const { state, output } = await pools.call(added, { operation: 'list' });
      if (state === 'failed') {
        throw new MusterError('UNAVAILABLE', 'the provider cannot list its workers', {
          details: output,
          suggestion:
            'check the provider’s program and its credentials on that node; a provider never runs as root',
        });
      }
      const pool = { ...added, ...checkAdd(added), offer };
      const details = `${offer.provider}, at most ${offer.max}${isUntrusted ? ', untrusted' : ''}`;
      await pools.save(pool, commit.withAuditFields({ details }));
      return view(pool, caller);
    },
    async pause({ id }, { caller, commit }) {
      const pool: PoolRecord = { ...checkNotRemoving(find(id)), state: 'paused' };
      await pools.save(pool, commit);
      return view(pool, caller);
    },
    async resume({ id }, { caller, commit }) {
      const pool: PoolRecord = { ...checkNotRemoving(find(id)), state: 'active', failures: 0 };
      await pools.save(pool, commit);
      return view(pool, caller);
    },
    async remove({ id, force = false }, { caller, commit }) {
      const pool: PoolRecord = { ...find(id), state: 'removing' };
      // The response lists the workers that a forced removal leaves behind.
      const removed = view(pool, caller);
      if (force || pools.workersOf(id).length === 0) await pools.delete(id, commit);
      else await pools.save(pool, commit);
      return removed;
    },
  };
}

function checkNotRemoving(pool: PoolRecord): PoolRecord {
  if (pool.state !== 'removing') return pool;
  throw new MusterError('CONFLICT', `the pool ${pool.name} is being removed`, {
    suggestion: `wait until its workers have stopped, or run: muster pools remove ${pool.name} --force`,
  });
}
