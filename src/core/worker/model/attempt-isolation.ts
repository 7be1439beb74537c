/** Selects the isolation level and the network with which a node runs an attempt. */

import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import type { NetworkFeature, NetworkMode } from '../../../domain/runtimes/network-mode.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { engineRule, levelsOf } from '../../scheduler/placement/demand.ts';
import {
  chooseLevel,
  chooseNetwork,
  networkDemandOf,
} from '../../scheduler/placement/node-policy.ts';

/** See `DriverCapabilities`. */
interface Capabilities {
  readonly isolationLevels: readonly IsolationLevel[];
  readonly networkFeatures?: readonly NetworkFeature[];
  readonly lacksEngineEgress?: boolean;
}

/**
 * The isolation level and the network for which the executor admitted the task.
 * @param kept See `Housekeeping.containerLevel`. No other runtime can read the container's files.
 */
export function isolationOf(
  capabilities: Capabilities | null,
  { spec, role = 'submitter' }: Assignment,
  kept?: IsolationLevel | null,
): { isolationLevel: IsolationLevel; network: NetworkMode } {
  const offered = capabilities?.isolationLevels ?? [];
  const acceptable = levelsOf(spec, role);
  if (acceptable?.length === 0) throw new MusterError('PERMISSION_DENIED', engineRule);
  if (kept === 'container' && !acceptable?.includes(kept))
    throw new MusterError('PERMISSION_DENIED', engineRule, {
      details:
        'the engine has the container’s files, and the owner is no longer an admin; to continue outside the engine with only the volumes and mounts, run muster deploy --force-recreate; see docs/concepts/security.md',
    });
  const policy = { lacks_engine_egress: capabilities?.lacksEngineEgress ?? false };
  const needs = { isolationLevels: acceptable, network: networkDemandOf(spec) };
  const isolationLevel =
    kept && acceptable?.includes(kept)
      ? kept
      : chooseLevel({ isolationLevels: offered, policy }, needs);
  if (isolationLevel === kept && !offered.includes(kept)) {
    const runtime = kept === 'container' ? 'the container engine' : 'runc';
    throw new MusterError(
      'UNAVAILABLE',
      `${runtime} has the container’s files, but is unavailable`,
      {
        details:
          'run muster doctor on the node, or discard the files with muster deploy --force-recreate',
      },
    );
  }
  return { isolationLevel, network: networkOf(capabilities, spec, isolationLevel) };
}

/** The network of one command, which for a setup command can differ from that of the task. */
export function networkOf(
  capabilities: Capabilities | null,
  spec: TaskSpec,
  isolationLevel: IsolationLevel,
): NetworkMode {
  const { networkFeatures = [] } = capabilities ?? {};
  return chooseNetwork(networkDemandOf(spec), isolationLevel, networkFeatures);
}
