/**
 * The worker process for the `noop-link` and `large-array` benchmarks. It uses the production link
 * client and executor, but completes every attempt immediately instead of calling a driver.
 */

import { defaultPolicy } from '../src/core/scheduler/placement/node-policy.ts';
import { Executor } from '../src/core/worker/model/executor.ts';
import { linkProtocol } from '../src/daemon/link-messages.ts';
import type { TlsCredentials } from '../src/domain/cluster/credentials.ts';
import { createSystemClock } from '../src/lib/system/clock.ts';
import { createSystemRandom } from '../src/lib/system/random.ts';
import { LinkEnvelope } from '../src/platform/link/model/line-codec.ts';
import { LinkClient } from '../src/platform/link/node.ts';
import { createTlsDialer } from '../src/platform/link/tls/connection.ts';

/** The first IPC message from the benchmark. */
export interface NoopWorker {
  readonly nodeId: string;
  readonly credentials: TlsCredentials;
  readonly port: number;
  /** Controller address. Defaults to 127.0.0.1. */
  readonly host?: string;
}

// The first IPC message configures the worker. It replies to every later message with the number of
// distinct job array elements that it has received.
process.once('message', (start: NoopWorker) => {
  const elements = new Set<string>();
  process.on('message', () => process.send?.(elements.size));
  const clock = createSystemClock();
  const capacity = { milliCpus: 1e6, memoryBytes: 2 ** 50 };
  const executor = new Executor({
    capacity,
    closedReason: null,
    whenClosed: 'finish',
    drivers: new Set(['exec']),
    isolationLevels: new Set(['none', 'limits', 'sandbox']),
    policy: defaultPolicy,
  });
  const silent = { debug() {}, info() {}, warn() {}, error() {} };
  const feed = (input: Parameters<Executor['handle']>[1]) => {
    executor.handle(clock.now(), input);
    for (const command of executor.drain()) {
      if (command.type === 'send') link.send(command.draft);
      if (command.type !== 'launch') continue;
      const { taskId, attempt, spec } = command.assignment;
      const { MUSTER_INDEX: index } = spec.env ?? {};
      if (index !== undefined) elements.add(index);
      const outcome = { exit_code: 0, execution_ms: 0 };
      feed({ type: 'ended', taskId, attempt, outcome, interrupted: false });
    }
  };
  const link = new LinkClient({
    protocol: linkProtocol,
    dial: createTlsDialer(() => start.credentials),
    targets: () => [{ nodeId: null, host: start.host ?? '127.0.0.1', port: start.port }],
    envelope: new LinkEnvelope({ senderId: start.nodeId, boot: 'bench' }),
    clock,
    random: createSystemRandom(),
    log: silent,
    heartbeatMs: 5000,
    handlers: {
      register: () => ({
        device_info: {
          hostname: 'bench',
          platform: 'linux',
          architecture: 'x64',
          role: 'worker',
          version: '0',
        },
        hardware_specs: {
          cpu_cores: 1000,
          memory_total: 2 ** 50,
          disk_space: 2 ** 40,
          network_interfaces: [],
          gpus: [],
        },
        capabilities: [],
        drivers: ['exec'],
        isolation_levels: [0, 1, 2],
        attempts: executor.attempts(),
        heartbeat_ms: 5000,
        addresses: [],
        https_port: 0,
      }),
      heartbeat: () => ({
        system_metrics: {},
        status: 'online',
        active_tasks: 0,
        last_activity: null,
      }),
      message: (message) => feed({ type: 'message', message }),
      lease: (sentMs) => feed({ type: 'lease', sentMs }),
      connected: () => process.send?.('registered'),
      disconnected: () => {},
    },
  });
  link.start();
});
