/** The ordered list of attempt hooks. See src/worker/node/attempt-hook.ts. */

import type { Log } from '../../lib/ports/log.ts';
import { regionInputsHook, regionOutputsHook } from '../../memory/attempt-hook.ts';
import { logForwardingHook } from '../../observability/export/attempt-hook.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { ControllerFiles } from '../../platform/link/ports.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import { secretsHook } from '../../services/secrets/attempt-hook.ts';
import { checkpointHook } from '../../tasks/checkpoints/attempt-hook.ts';
import { taskInputsHook } from '../../tasks/pipelines/attempt-hook.ts';
import { receiptHook } from '../../tasks/receipts/attempt-hook.ts';
import type { FrozenAttempts } from '../../worker/model/frozen-attempts.ts';
import type { AttemptHook } from '../../worker/node/attempt-hook.ts';
import { healthHook } from '../../worker/node/hooks/health.ts';
import { portsHook } from '../../worker/node/hooks/host-ports.ts';
import { imageHook } from '../../worker/node/hooks/image.ts';
import { inputsHook } from '../../worker/node/hooks/inputs.ts';
import { outputsHook } from '../../worker/node/hooks/outputs.ts';
import { progressHook } from '../../worker/node/hooks/progress.ts';
import { setupHook } from '../../worker/node/hooks/setup.ts';
import { stdinHook } from '../../worker/node/hooks/stdin.ts';
import { syncHook } from '../../worker/node/hooks/sync.ts';
import { undeclaredFilesHook } from '../../worker/node/hooks/undeclared-files.ts';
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
  readonly identity: Pick<NodeContext['identity'], 'nodeId' | 'sign'>;
  readonly forwardOutput: NodeContext['telemetry']['forwardOutput'];
  readonly ports: NodeWorkerDeps['ownPorts'];
  readonly link: Pick<LinkClient, 'request'>;
  readonly files: ControllerFiles;
  readonly sharesPrivateImages: boolean;
  readonly frozen?: FrozenAttempts;
  readonly writerLeasesHook?: AttemptHook;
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
    setupHook(deps, fileHooks),
    ...fileHooks,
    stdinHook(deps),
    healthHook(deps),
    progressHook(deps),
    outputsHook(deps),
    regionOutputsHook(deps),
    // After setup, so that a checkpoint never becomes part of a cached environment. After the outputs,
    // because saving it deletes replaced files, which an output may equal.
    checkpointHook(deps),
    undeclaredFilesHook(),
    ...(deps.writerLeasesHook ? [deps.writerLeasesHook] : []),
    // Last, because it signs the outcome.
    receiptHook(deps),
  ];
}
