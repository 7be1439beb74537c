/** Controller module for pools. It also removes the ephemeral workers that ended without leaving. */

import type { Authoriser } from '../../cluster/access/controller.ts';
import type { Audit } from '../../cluster/accounts/controller/audit.ts';
import { nodeTarget } from '../../cluster/accounts/controller/dependants.ts';
import { errorText } from '../../lib/errors.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Removals } from '../../platform/removals/controller.ts';
import { pools as poolEndpoints } from './api.ts';
import { poolOperations } from './controller/operations.ts';
import { Pools, type PoolsDeps } from './controller/pools.ts';
import { poolLimits } from './limits.ts';

const sweepMs = 5000;

interface PoolsModuleDeps
  extends Pick<PoolsDeps, 'enrolment' | 'queue' | 'nodeDirectory' | 'links' | 'joinAddresses'> {
  readonly access: Authoriser;
  readonly audit: Audit;
  readonly removals: Removals;
}

export function poolsModule(
  { store, clock, random, log }: ControllerContext,
  { access, audit, removals, ...deps }: PoolsModuleDeps,
) {
  const { enrolment, queue, nodeDirectory, links } = deps;
  /** The machine is gone, so there is no data left to save. */
  const removeNode: PoolsDeps['removeNode'] = async (node) => {
    const consent = await removals.consent([nodeTarget(node)], { accept_loss: true });
    const entry = {
      action: 'node.remove',
      subject: node.name,
      details: 'an ephemeral worker ended',
    };
    const commit = audit.auditedCommit({ principal: null, source: 'local' }, entry, 'controller');
    await enrolment.removeNode(node.id, consent, commit);
  };
  const pools = new Pools({
    ...deps,
    removeNode,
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
    for (const node of ended) await removeNode(node);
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
  return { ...module, removeNode, pools };
}
