/** Node module that supervises the memory servers for RAM and GPU memory. */

import { createHash, X509Certificate } from 'node:crypto';
import { authFailureReporter } from '../../cluster/accounts/node.ts';
import type { MetricsSampler } from '../../core/nodes/inventory/node/metrics-sampler.ts';
import type { Lending } from '../../core/nodes/lending/node.ts';
import type { Worker } from '../../core/worker/node/worker.ts';
import { defaultLentFraction } from '../../domain/memory/lending.ts';
import { toHex } from '../../lib/bytes.ts';
import { MusterError } from '../../lib/errors.ts';
import { addressText } from '../../lib/ip-address.ts';
import { parseSize } from '../../lib/size.ts';
import { version } from '../../lib/version.ts';
import { outboundCauseOf, textOf } from '../../platform/config/model/config.ts';
import type { DataOf, LinkResponse } from '../../platform/link/model/messages.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import { NodeMemory, type NodeMemoryDeps } from './node.ts';
import type { MemoryClusterRequest, MemoryProcesses } from './ports.ts';

export interface MemoryAdapters {
  readonly memories: MemoryProcesses;
  readonly gpuMemories: MemoryProcesses;
  readonly reserveMemoryPort: NodeMemoryDeps['reservePort'];
  /** The resources that the machine can lend. */
  capacity(): { readonly cpus: number; readonly memoryBytes: number };
}

/** Memory in use is reported to the scheduler in steps of this size. */
const heldStepBytes = 64 << 20;

interface MemoryModuleDeps {
  readonly link: LinkClient;
  readonly lending: Lending;
  readonly measuring: MetricsSampler;
  readonly worker: Worker;
}

export function memoryModule(
  context: NodeContext,
  adapters: MemoryAdapters,
  { link, lending, measuring, worker }: MemoryModuleDeps,
): NodeModule & { hasRegions(this: void): boolean } {
  const { config, clock, log, random, credentials, identity, localAddresses, ports } = context;

  function create(processes: MemoryProcesses, gpu?: NodeMemoryDeps['gpu']): NodeMemory {
    const { text: port } = config['ports.memory'];
    const configuredPort = port === null ? null : Number(port);
    return new NodeMemory({
      clock,
      log,
      version,
      credentials: () => credentials('memory'),
      processes,
      reservePort: adapters.reserveMemoryPort,
      ...(gpu && { gpu }),
      nodeId: identity.nodeId,
      listenAddress: { host: textOf(config, 'bind'), port: gpu ? 0 : configuredPort },
      lentBytes: lentBytes(context, 'memory.lend', adapters.capacity().memoryBytes),
      server: `https://${addressText({ host: localAddresses.self, port: ports.https })}`,
      newTicket: () => toHex(random.bytes(16)),
      requestCluster: (request) => forwardToController(link, request),
      authFailed: authFailureReporter(context, 'memory', () => link),
      changed() {
        if (gpu) return;
        void lending.hold(Math.round(ram.use.usedBytes / heldStepBytes) * heldStepBytes);
        if (persistentText() !== reportedText) reportPersistent();
      },
    });
  }

  let reportedText: string | undefined;
  const persistentText = () => JSON.stringify([ram.use.persistentRegions, ram.use.persistentNames]);
  /** The count is unknown while the process is not running, and the regions are then still on the disk. */
  function reportPersistent(): void {
    const { persistentRegions: count, persistentNames: names = [] } = ram.use;
    reportedText = persistentText();
    if (count !== undefined)
      link.send({ message_type: 'persistent_regions', data: { count, names: [...names] } });
  }

  /** Selects the GPU with the most free memory among those that no task uses. */
  function freeGpu(
    buses?: readonly string[],
  ): { readonly bus: string; readonly lentBytes: number } | null {
    const held = new Set(worker.attempts().flatMap(({ gpus = [] }) => gpus));
    const free = (measuring.latest.gpus ?? [])
      .filter(({ vendor, state = 'ok' }) => vendor === 'nvidia' && state === 'ok')
      .filter((gpu) => !held.has(gpu.uuid) && !gpu.is_kept_back && gpu.compute_mode === undefined)
      .filter(({ bus = '' }) => buses?.includes(bus) !== false)
      .toSorted((a, b) => (b.memory_free_bytes ?? 0) - (a.memory_free_bytes ?? 0));
    const [{ bus, memory_total_bytes: total = 0 } = {}] = free;
    return bus === undefined
      ? null
      : { bus, lentBytes: lentBytes(context, 'memory.lend_gpu', total) };
  }

  const ram = create(adapters.memories);
  const vram = create(adapters.gpuMemories, freeGpu);
  const servers = [ram, vram];
  return {
    hasRegions: () => servers.some(({ use }) => use.regions > 0),
    async start() {
      await Promise.all(servers.map((server) => server.start()));
    },
    stop() {
      for (const server of servers) server.stop();
    },
    linkHandlers: {
      async memory_access_request({
        principal,
        key_id: keyId,
        is_gpu: isGpu = false,
        gpu_buses: buses,
        handle,
      }) {
        const memory = isGpu ? vram : ram;
        if (isGpu) await memory.ready(buses);
        const { port, use } = memory;
        if (port === 0) throw memory.isLending ? notRunning() : notLent();
        const ticket = memory.ticketFor(principal, keyId);
        const holding = handle === undefined ? {} : { holding: await memory.roleOf(handle) };
        const { raw } = new X509Certificate(credentials('memory').certificatePem);
        const pin = createHash('sha256').update(raw).digest('hex');
        return {
          port,
          ticket,
          certificate_sha256: pin,
          lent_bytes: use.lentBytes,
          used_bytes: use.usedBytes,
          ...holding,
        };
      },
      async memory_usage_request({ is_gpu: isGpu }) {
        const { port, use, counts } = isGpu ? vram : ram;
        const { lentBytes: lent, usedBytes: used, regions } = use;
        return {
          port,
          lent_bytes: lent,
          used_bytes: used,
          regions,
          ...counts,
          durations: [...counts.durations],
        };
      },
      region_list_request: ({ is_gpu: isGpu = false }) => listRegions(isGpu ? vram : ram),
    },
    onConnected: reportPersistent,
    onCredentialsChanged() {
      for (const server of servers) server.credentialsChanged();
    },
    endWorkloads() {
      for (const server of servers) server.end();
    },
  };
}

function lentBytes(
  { config, membership }: NodeContext,
  key: 'memory.lend' | 'memory.lend_gpu',
  totalBytes: number,
): number {
  // Check the setting too, because the membership reflects `reach = "direct"` only after the node has
  // registered.
  const isOutbound = config.reach.text !== 'direct' && outboundCauseOf(config, membership());
  if (!membership().node.roles.includes('memory') || isOutbound) return 0;
  const { text } = config[key];
  if (text !== null) return parseSize(text);
  // `memory.lend = 0` also disables GPU memory unless `memory.lend_gpu` is set.
  const ram = config['memory.lend'].text;
  return ram !== null && parseSize(ram) === 0 ? 0 : Math.floor(totalBytes * defaultLentFraction);
}

async function listRegions(memory: NodeMemory): Promise<LinkResponse<'region_list_request'>> {
  const regions = await memory.list();
  return {
    lent_bytes: memory.use.lentBytes,
    used_bytes: memory.use.usedBytes,
    regions: regions.map((region) => ({
      handle: region.handle,
      owner: region.owner,
      label: region.label,
      seconds: region.seconds,
      size_bytes: region.sizeBytes,
      is_persistent: region.isPersistent,
      replicas: region.replicas,
      replicas_in_sync: region.replicasNow,
      is_backup: region.isBackup,
      lease: (['connection', 'time', 'until_freed'] as const)[region.lease] ?? 'until_freed',
    })),
  };
}

/** Sends a memory server's request to the controller, and returns the response as text. */
async function forwardToController(
  link: LinkClient,
  request: MemoryClusterRequest,
): Promise<string> {
  if (request.kind === 'route') {
    const { node, size, handle, isGpu } = request;
    const optional = { ...(handle !== '' && { handle }), ...(isGpu && { is_gpu: true }) };
    return (await link.request('memory_route_request', { node, size_bytes: size, ...optional }))
      .address;
  }
  if (request.kind === 'local')
    return JSON.stringify(await link.request('local_memory_request', request.criteria));
  if (request.kind === 'claim') {
    const claim = { handle: request.handle, ...request.claim };
    return JSON.stringify((await link.request('replica_claim_request', claim)).record);
  }
  if (request.kind === 'backup') {
    const { handle, owner, size } = request;
    return JSON.stringify(
      await link.request('replica_placement_request', { handle, owner, size_bytes: size }),
    );
  }
  return (await link.request('auth_request', authRequest(request))).name;
}

function authRequest(
  request: Extract<MemoryClusterRequest, { readonly kind: 'key' | 'node' | 'still' }>,
): DataOf<'auth_request'> {
  if (request.kind === 'node') return { node_id: request.nodeId };
  if (request.kind === 'key') return { key: request.key };
  return { name: request.name, ...(request.keyId && { key_id: request.keyId }) };
}

function notRunning(): MusterError {
  return new MusterError('UNAVAILABLE', "the node's memory server is not running", {
    suggestion: 'retry shortly, or run `muster logs` on the node',
  });
}

function notLent(): MusterError {
  return new MusterError('NOT_FOUND', 'remote memory is disabled on this node', {
    suggestion: 'the owner of the node can set memory.lend in muster.toml',
  });
}
