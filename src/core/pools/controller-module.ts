/** Controller module for pools. It also removes the ephemeral workers that ended without leaving. */

import type { Authoriser } from '../../cluster/access/controller.ts';
import { errorText } from '../../lib/errors.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import { pools as poolEndpoints } from './api.ts';
import { poolOperations } from './controller/operations.ts';
import { Pools, type PoolsDeps } from './controller/pools.ts';
import { poolLimits } from './limits.ts';

const sweepMs = 5000;

interface PoolsModuleDeps
  extends Pick<PoolsDeps, 'enrolment' | 'queue' | 'nodeDirectory' | 'links' | 'joinAddresses'> {
  readonly access: Authoriser;
}

export function poolsModule(
  { store, clock, random, log }: ControllerContext,
  { access, ...deps }: PoolsModuleDeps,
) {
  const { enrolment, queue, nodeDirectory, links } = deps;
  const pools = new Pools({
    ...deps,
    store,
    clock,
    random,
    log,
    request: (nodeId, request) => links.request(nodeId, 'pool_call_request', request),
  });
  queue.setElasticCapacity(pools);
  let sweeper: Repeater | undefined;

  async function removeEndedWorkers(): Promise<number> {
    const ended = [...nodeDirectory.allLive()].filter(
      ({ isEphemeral, removed, contact: { stopping, session, lastContactMs } }) =>
        isEphemeral &&
        !removed &&
        ((stopping && session === null) ||
          clock.now() - lastContactMs > poolLimits.workerSilenceMsMax),
    );
    for (const { id } of ended) await enrolment.removeNode(id, commitWith());
    return sweepMs;
  }

  const module: ControllerModule = {
    async start() {
      await pools.start();
      sweeper = repeat(clock, removeEndedWorkers, (error) => {
        log.warn('cannot remove an ended worker', { problem: errorText(error) });
        return sweepMs;
      });
    },
    async stop() {
      await sweeper?.stop();
      await pools.stop();
    },
    addEndpoints: (endpoints) =>
      endpoints.add(poolEndpoints, poolOperations(pools, { ...deps, clock }, access)),
    onNodeChanged: (node) => pools.onNodeChanged(node),
  };
  return { ...module, pools };
}
