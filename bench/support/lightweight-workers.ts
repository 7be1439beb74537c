/** The process that runs all workers of the `large-cluster` benchmark. Their attempts never end. */
import { hash } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { canonicalText } from '../../src/cluster/membership/identity/model/restricted-nodes.ts';
import { defaultPolicy } from '../../src/core/scheduler/placement/node-policy.ts';
import { registration } from '../../src/core/scheduler/testing/cluster.ts';
import { Executor } from '../../src/core/worker/model/executor.ts';
import { linkProtocol } from '../../src/daemon/link-messages.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { createSystemRandom } from '../../src/lib/system/random.ts';
import { LinkEnvelope } from '../../src/platform/link/model/line-codec.ts';
import { LinkClient } from '../../src/platform/link/node.ts';
import { createTlsDialer } from '../../src/platform/link/tls/connection.ts';

/** The first IPC message. The process replies to every later one with its status. */
export interface LightweightWorkers {
  readonly host: string;
  readonly keyPem: string;
  readonly caPem: string;
  readonly nodes: readonly { readonly id: string; readonly certificatePem: string }[];
}

const status = { connected: 0, launched: 0, cancelled: 0, receivedBytes: 0 };
export type LightweightWorkersStatus = Readonly<typeof status>;

const clock = createSystemClock();
const random = createSystemRandom();
const log = { debug() {}, info() {}, warn() {}, error() {} };
const cpus = 8;
const memoryBytes = 2 ** 35;
const metrics = { cpu_usage: 3, memory_usage: 20, disk_usage: 40, uptime_s: 1000 };

function startWorker(
  { host, keyPem, caPem }: LightweightWorkers,
  { id, certificatePem }: LightweightWorkers['nodes'][number],
): void {
  const executor = new Executor({
    capacity: { milliCpus: 1000 * cpus, memoryBytes },
    closedReason: null,
    whenClosed: 'finish',
    drivers: new Set(['exec']),
    isolationLevels: new Set(['none', 'limits', 'sandbox']),
    policy: defaultPolicy,
  });
  const feed = (input: Parameters<Executor['handle']>[1]) => {
    executor.handle(clock.now(), input);
    for (const command of executor.drain()) {
      if (command.type === 'send') link.send(command.draft);
      if (command.type === 'launch') status.launched += 1;
    }
  };
  let isConnected = false;
  const link: LinkClient = new LinkClient({
    protocol: linkProtocol,
    dial: createTlsDialer(() => ({ keyPem, certificatePem, caPem })),
    targets: () => [{ nodeId: null, host, port: 7947 }],
    isOutbound: () => true,
    envelope: new LinkEnvelope({ senderId: id, boot: 'bench' }),
    clock,
    random,
    log,
    heartbeatMs: 5000,
    handlers: {
      register: () => ({
        ...registration({
          boot: 'bench',
          cpus,
          memoryBytes,
          tags: ['lightweight'],
          attempts: executor.attempts(),
        }),
        restricted_nodes_sha256: hash('sha256', canonicalText({})),
      }),
      heartbeat: () => ({
        system_metrics: metrics,
        status: 'online',
        active_tasks: 0,
        last_activity: null,
      }),
      message(message) {
        status.receivedBytes += JSON.stringify(message).length;
        if (message.message_type === 'task_cancel') status.cancelled += 1;
        if (message.message_type.startsWith('task_')) feed({ type: 'message', message });
      },
      lease: (sentMs) => feed({ type: 'lease', sentMs }),
      connected() {
        if (!isConnected) status.connected += 1;
        isConnected = true;
      },
      disconnected() {
        if (isConnected) status.connected -= 1;
        isConnected = false;
      },
    },
  });
  link.start();
}

async function startAll(enrolled: LightweightWorkers): Promise<void> {
  for (const [index, node] of enrolled.nodes.entries()) {
    startWorker(enrolled, node);
    // Real machines do not start at the same moment.
    while (index - status.connected > 50) await delay(20);
  }
}

if (import.meta.main) {
  process.once('message', (enrolled: LightweightWorkers) => {
    process.on('message', () => process.send?.(status));
    void startAll(enrolled);
  });
}
