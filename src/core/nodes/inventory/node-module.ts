/** Node modules that probe the hardware and report measurements to the controller. */

import type { MeasuredMachine } from '../../../cluster/membership/discovery/model/descriptor.ts';
import type { FileSystemUsage } from '../../../domain/nodes/inventory.ts';
import { defaultTiming } from '../../../domain/tasks/timing.ts';
import type { AttemptKey, WorkerDriver } from '../../../execution/ports.ts';
import { preAuthEncoding } from '../../../lib/dsse.ts';
import { listOf } from '../../../platform/config/model/config.ts';
import type { LinkClient } from '../../../platform/link/node.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { NodeModule } from '../../../platform/node/module.ts';
import { type StateStatement, statePayloadType } from '../../scheduler/signed-state.ts';
import type { AttemptDirectories } from '../../task-files/ports/attempt-directories.ts';
import { ClockDrift } from './node/clock-drift.ts';
import { MetricsSampler } from './node/metrics-sampler.ts';
import { SpeedMeter } from './node/speed-meter.ts';
import type { GpuProbe, Probe } from './ports.ts';

export interface InventoryAdapters {
  readonly probe: Probe;
  readonly gpus: GpuProbe;
  readonly driver: WorkerDriver;
  readonly directories: AttemptDirectories;
  /** Runs a short benchmark, and resolves with the speed of one CPU. */
  measureSpeed(this: void): Promise<number>;
  /** Returns how far the server's clock is ahead of the local clock. */
  queryTimeServer(host: string, signal: AbortSignal): Promise<{ readonly offsetMs: number }>;
}

/**
 * Runs the hardware probes. It must start before the worker modules that read the probes' results.
 */
export function probesModule({ probe, gpus }: InventoryAdapters): NodeModule {
  return {
    async start() {
      await Promise.all([probe.start(), gpus.start()]);
    },
    async stop() {
      await gpus.stop();
      probe.stop();
    },
  };
}

interface InventoryDeps {
  readonly link: LinkClient;
  later(): {
    readonly worker: { readonly isDiskHung: boolean; running(): readonly AttemptKey[] };
    readonly offeredCpus: number;
    readonly disks: { fileSystems(): readonly FileSystemUsage[] };
  };
}

/**
 * Measures load, speed and clock drift. Must start after the tasks module has created the directory for
 * tasks.
 */
export function inventoryModule(
  { config, clock, log, identity, telemetry }: NodeContext,
  adapters: InventoryAdapters,
  { link, later }: InventoryDeps,
) {
  const { probe, gpus, driver, directories, queryTimeServer, measureSpeed } = adapters;
  const drift = new ClockDrift({
    clock,
    servers: listOf(config, 'ntp.servers'),
    queryServer: queryTimeServer,
  });
  const speed = new SpeedMeter({
    clock,
    setting: config['worker.speed'].text,
    measureSpeed,
    quotaPerCpu: () => (probe.cpuQuota?.() ?? Infinity) / Math.max(1, later().offeredCpus),
    onChange: sendLatest,
  });
  const measuring = new MetricsSampler({
    probe,
    gpus,
    driver,
    clock,
    log,
    heartbeatMs: defaultTiming.heartbeatMs,
    clockDrift: () => drift.seconds,
    speed: () => speed.report,
    droppedRecords: telemetry.dropped,
    canWrite: () => directories.isWritable && !later().worker.isDiskHung,
    fileSystems: () => later().disks.fileSystems(),
    running: () => later().worker.running(),
    send: (message) => link.send(message),
  });
  /** Free disk space at startup. Null before that. */
  let diskBytes: number | null = null;

  /** The latest measurement of this machine, or null before startup. */
  function measured(): MeasuredMachine | null {
    if (diskBytes === null) return null;
    const { system_metrics: metrics, gpus: measuredGpus = [] } = measuring.latest;
    return { machine: probe.machine(), gpus: measuredGpus, metrics };
  }

  function sendLatest(): void {
    link.send({ message_type: 'metrics', data: measuring.latest });
  }

  const module: NodeModule = {
    async start() {
      diskBytes = await probe.diskFreeBytes();
      await measuring.measure();
      drift.start();
      speed.start();
    },
    stop() {
      measuring.stop();
      drift.stop();
      speed.stop();
    },
    linkHandlers: {
      metrics_request: (request) => measuring.onMetricsRequest(request),
      async state_request({ nonce }) {
        await measuring.measure();
        const { system_metrics, attempts = [] } = measuring.latest;
        const state: StateStatement = {
          node_id: identity.nodeId,
          nonce,
          at: clock.wallNow(),
          system_metrics,
          attempts,
        };
        const statement = JSON.stringify(state);
        const signature = identity.sign(preAuthEncoding(statePayloadType, Buffer.from(statement)));
        return { statement, signature: Buffer.from(signature).toString('base64') };
      },
    },
    // Send metrics at once, so that users see them without waiting for the first heartbeat.
    onConnected: sendLatest,
  };
  return { ...module, measuring, measured, diskBytes: () => diskBytes };
}
