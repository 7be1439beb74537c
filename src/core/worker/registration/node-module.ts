/** Node module that builds the `register` and `heartbeat` messages from the other modules' state. */

import type { LendingState } from '../../../domain/nodes/lending-rules.ts';
import { isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import type { MetricsSampler } from '../../nodes/inventory/node/metrics-sampler.ts';
import type { MachineMode } from '../../nodes/inventory/ports.ts';
import { allowedLevels } from '../model/isolation-settings.ts';
import type { Worker } from '../node/worker.ts';
import type { RegistrationAdapters } from './node.ts';
import { addressesOf, exposureOf, policyOf, registration } from './node.ts';

interface StatusDeps {
  readonly worker: Worker;
  readonly measuring: MetricsSampler;
  readonly gateway: { readonly port: number; readonly virtualIp?: string | undefined };
  /** Free disk space at startup. Null before that. */
  diskBytes(): number | null;
  lendingState(): LendingState;
  registerAgain(): void;
}

export function statusModule(
  context: NodeContext,
  adapters: RegistrationAdapters & { readonly machineMode: MachineMode },
  deps: StatusDeps,
) {
  const { worker, measuring, gateway } = deps;
  const isolationMin = context.config['worker.isolation_min'].text;
  let registeredAddresses = '';

  function register(): DataOf<'register'> {
    const { capabilities } = worker;
    const diskBytes = deps.diskBytes();
    if (diskBytes === null || !capabilities)
      throw new Error('the worker must start before its link');
    const lending = deps.lendingState();
    const message = registration(context, adapters, {
      lending,
      measured: measuring.latest,
      diskBytes,
      driver: capabilities.driver,
      hasFreezer: capabilities.hasFreezer,
      hasRemoteMounts: capabilities.hasRemoteMounts,
      hasEngineNetworks: capabilities.hasEngineNetworks,
      fault: capabilities.fault,
      isolationLevels: allowedLevels(capabilities, isolationMin, lending.is_lent),
      policy: policyOf(context.config, capabilities, context.membership().node.roles),
      attempts: worker.attempts(),
      virtualIp: gateway.virtualIp,
      gatewayPort: gateway.port,
    });
    registeredAddresses = message.addresses.join();
    return message;
  }

  function heartbeat(): DataOf<'heartbeat'> {
    return {
      ...measuring.latest,
      // A hung disk can also block the measurement. Without free space, the node receives no tasks.
      ...(worker.isDiskHung && {
        system_metrics: { ...measuring.latest.system_metrics, disk_free_bytes: 0 },
      }),
      status: 'online',
      active_tasks: worker.activeCount,
      last_activity: isoTimeOrNull(worker.lastActivityAt),
    };
  }

  /** A warning for the owner about weak task isolation on this node, or null. */
  function exposure(): string | null {
    const { capabilities } = worker;
    return capabilities && exposureOf(capabilities, context.config, adapters.machineMode.isLent());
  }

  const module: NodeModule = {
    // The link survives some changes of address. That of a controller, over loopback, survives all.
    onHeartbeat() {
      if (addressesOf(context).join() !== registeredAddresses) deps.registerAgain();
    },
    linkHandlers: {
      software_request: async () => ({ changed_at_ms: await adapters.probe.softwareChangedAt() }),
    },
  };
  return { ...module, register, heartbeat, exposure };
}
