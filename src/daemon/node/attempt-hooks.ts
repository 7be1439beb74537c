/** The ordered list of attempt hooks. See src/core/worker/node/attempt-hook.ts. */

import { regionInputsHook, regionOutputsHook } from '../../apps/memory/attempt-hook.ts';
import { fetchSecrets, secretsHook } from '../../apps/secrets/attempt-hook.ts';
import { startBarrierHook } from '../../core/tasks/arrays/attempt-hook.ts';
import { checkpointHook } from '../../core/tasks/checkpoints/attempt-hook.ts';
import { taskInputsHook } from '../../core/tasks/pipelines/attempt-hook.ts';
import { receiptHook } from '../../core/tasks/receipts/attempt-hook.ts';
import type { FrozenAttempts } from '../../core/worker/model/frozen-attempts.ts';
import type { AttemptHook } from '../../core/worker/node/attempt-hook.ts';
import { figuresHook } from '../../core/worker/node/hooks/figures.ts';
import { type GpuHookDeps, gpusHook } from '../../core/worker/node/hooks/gpus.ts';
import { healthHook } from '../../core/worker/node/hooks/health.ts';
import { hiddenEnvironmentHook } from '../../core/worker/node/hooks/hidden-environment.ts';
import { portsHook } from '../../core/worker/node/hooks/host-ports.ts';
import { imageHook } from '../../core/worker/node/hooks/image.ts';
import { inputsHook } from '../../core/worker/node/hooks/inputs.ts';
import { originalsHook } from '../../core/worker/node/hooks/originals.ts';
import { outputsHook } from '../../core/worker/node/hooks/outputs.ts';
import { progressHook } from '../../core/worker/node/hooks/progress.ts';
import { setupHook } from '../../core/worker/node/hooks/setup.ts';
import { type ShortageDeps, shortageHook } from '../../core/worker/node/hooks/shortage.ts';
import { stdinHook } from '../../core/worker/node/hooks/stdin.ts';
import { stdoutHook } from '../../core/worker/node/hooks/stdout.ts';
import { syncHook } from '../../core/worker/node/hooks/sync.ts';
import { undeclaredFilesHook } from '../../core/worker/node/hooks/undeclared-files.ts';
import type { Log } from '../../lib/ports/log.ts';
import { logForwardingHook } from '../../observability/export/attempt-hook.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { ControllerFiles } from '../../platform/link/ports.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeWorkerDeps } from './worker-adapters.ts';

/** Everything that the hooks need. Each hook declares the part that it uses. */
export interface HookDeps
  extends Pick<NodeContext, 'clock'>,
    Pick<
      NodeWorkerDeps,
      | 'driver'
      | 'directories'
      | 'workFiles'
      | 'readLog'
      | 'images'
      | 'imageIds'
      | 'transferCap'
      | 'regionFiles'
    > {
  readonly log: Log;
  readonly probe: ShortageDeps['probe'];
  readonly sampler: GpuHookDeps['sampler'];
  readonly identity: Pick<NodeContext['identity'], 'nodeId' | 'sign'>;
  readonly forwardOutput: NodeContext['telemetry']['forwardOutput'];
  readonly ports: NodeWorkerDeps['ownPorts'];
  readonly link: Pick<LinkClient, 'request'>;
  readonly files: ControllerFiles;
  readonly sharesPrivateImages: boolean;
  readonly hiddenOnPath?: readonly string[];
  readonly machineMode: { isLent(): boolean };
  readonly frozen?: FrozenAttempts;
  readonly packagesHook?: AttemptHook;
  readonly slurmHook?: AttemptHook;
  readonly coordinatorHook?: AttemptHook;
  nodeName(): string;
}

export function attemptHooks(deps: HookDeps): readonly AttemptHook[] {
  // Regions come first, because placing a file could follow the symbolic links of a copied tree.
  const fileHooks = [regionInputsHook(deps), inputsHook(deps)];
  return [
    // Before the ports, which other attempts see only after the last `reserve` step.
    taskInputsHook(deps),
    portsHook(deps),
    logForwardingHook(deps),
    syncHook(deps),
    imageHook(deps),
    secretsHook(deps),
    // After the secrets, which can hold the login of an index. Before setup, which can use the packages.
    ...(deps.packagesHook ? [deps.packagesHook] : []),
    setupHook(deps, fileHooks),
    ...fileHooks,
    ...(deps.slurmHook ? [deps.slurmHook] : []),
    ...(deps.coordinatorHook ? [deps.coordinatorHook] : []),
    stdinHook(deps),
    healthHook({ ...deps, fetchSecrets: (assignment) => fetchSecrets(deps.link, assignment) }),
    progressHook(deps),
    // Before the shortages of the machine, which would misread its kills.
    gpusHook(deps),
    shortageHook(deps),
    figuresHook(deps),
    stdoutHook(deps),
    hiddenEnvironmentHook(deps),
    outputsHook(deps),
    originalsHook(deps),
    regionOutputsHook(deps),
    // After setup, so that a checkpoint never becomes part of a cached environment. After the outputs,
    // because saving it deletes replaced files, which an output may equal.
    checkpointHook(deps),
    undeclaredFilesHook(),
    // After every other step that prepares the attempt.
    startBarrierHook(deps),
    // Last, because it signs the outcome.
    receiptHook(deps),
  ];
}
