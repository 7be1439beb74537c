/** Node module that applies the owner's lending rules and reports the lending state. */

import type { LendingState } from '../../../domain/nodes/lending-rules.ts';
import { errorText, MusterError } from '../../../lib/errors.ts';
import { isEphemeral } from '../../../platform/config/model/config.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import type { MetricsSampler } from '../inventory/node/metrics-sampler.ts';
import type {
  LendingFile,
  MachineMode,
  Presence,
  Probe,
  SharedDirectories,
} from '../inventory/ports.ts';
import { defaultRules } from './model/default-rules.ts';
import { Lending } from './node.ts';

export interface LendingAdapters {
  readonly machineMode: MachineMode;
  readonly lendingFile: LendingFile;
  readonly presence: Presence;
  readonly sharedDirectories: SharedDirectories;
  readonly probe: Probe;
  /** The resources that the machine can lend. */
  capacity(): { readonly cpus: number; readonly memoryBytes: number };
}

interface LendingModuleDeps {
  readonly link: LinkClient;
  readonly measuring: MetricsSampler;
  /** Called after the lending state has changed. */
  onChanged(): void;
}

export function lendingModule(
  { config, clock, log, membership }: NodeContext,
  adapters: LendingAdapters,
  { link, measuring, onChanged }: LendingModuleDeps,
) {
  const { cpus, memoryBytes } = adapters.capacity();
  const { platform } = adapters.probe.deviceInfo();
  const platformObstacle = platform === 'linux' ? undefined : `its platform is ${platform}`;
  /** The state that was last sent to the controller. */
  let sent: LendingState | null = null;
  const lending = new Lending({
    clock,
    log,
    file: adapters.lendingFile,
    mode: adapters.machineMode,
    isController: () => membership().node.roles.includes('controller'),
    presence: adapters.presence,
    sharedDirectories: adapters.sharedDirectories,
    zone: (wallMs) => -new Date(wallMs).getTimezoneOffset(),
    machine: { milliCpus: Math.floor(cpus * 1000), memoryBytes },
    defaults: defaultRules(config),
    isPhone: platform === 'android',
    sleepObstacle: isEphemeral(config) ? 'it is an ephemeral worker' : platformObstacle,
    async measure() {
      await measuring.measure();
      return measuring.latest.system_metrics;
    },
    changed(state) {
      // The mode changes the isolation levels, which only a registration reports.
      if (sent && sent.is_lent !== state.is_lent) link.renew();
      // Notify the controller first, so that it does not place evicted tasks here again.
      sendState();
      onChanged();
    },
  });

  function sendState(): void {
    const { state } = lending;
    if (state !== sent && link.send({ message_type: 'lending', data: state })) sent = state;
  }

  /** Returns the state for a `register` message, and records it as sent. */
  function stateForRegistration(): LendingState {
    sent = lending.state;
    return sent;
  }

  const module: NodeModule = {
    async start() {
      if (membership().lent) await adapters.machineMode.markLent();
      await lending.start();
    },
    stop: () => lending.stop(),
    linkHandlers: {
      lending_request: ({ change, actor, source }) =>
        lending.change(change, { isOwner: false, actor: `${actor} at ${source}` }),
      async path_request({ paths, forget_mounts: forgetsMounts }) {
        if (adapters.machineMode.isLent())
          throw new MusterError('PERMISSION_DENIED', 'a lent machine offers no host paths');
        const facts = [];
        for (const path of paths)
          facts.push(await adapters.sharedDirectories.inspect(path, forgetsMounts));
        return facts;
      },
    },
    onHeartbeat() {
      if (membership().lent && !lending.state.is_lent)
        lending.markLent().catch((error: unknown) => {
          log.warn('cannot record that this machine is lent', { error: errorText(error) });
        });
      // If the last change could not be sent, retry on each heartbeat.
      sendState();
    },
  };
  return { ...module, lending, stateForRegistration };
}
