/**
 * The rules for the spec of a multi-node job, and the environment of each of its ranks.
 * core/scheduler/gang.ts has the scheduling rules.
 */
import { type Static, Type } from '../../lib/schema.ts';
import { taskLimits } from './limits.ts';
import type { TaskSpec } from './spec.ts';

/** What a rank needs in order to find the other ranks of the same attempt. */
export const Rendezvous = Type.Object({
  rank: Type.Integer({ minimum: 0, maximum: taskLimits.jobNodesMax - 1 }),
  /** The IP address of each rank's node, in rank order. */
  addresses: Type.Array(Type.String({ maxLength: 64 }), { maxItems: taskLimits.jobNodesMax }),
  /** The names of the same nodes. */
  names: Type.Array(Type.String({ maxLength: 256 }), { maxItems: taskLimits.jobNodesMax }),
  /** The other addresses of those nodes, from which a machine with several interfaces may connect. */
  other_addresses: Type.Optional(Type.Array(Type.String({ maxLength: 64 }))),
  /** The TCP port for rank 0 to listen on. */
  port: Type.Integer({ minimum: 1, maximum: 65_535 }),
  /** The network interface that has this rank's address. Absent if the node has not reported it. */
  interface: Type.Optional(Type.String({ maxLength: 64 })),
  /** Whether the controller handles `rank_start_request`. */
  has_barrier: Type.Optional(Type.Boolean()),
  /** The CPUs and the memory that this rank's node offers to tasks. */
  capacity: Type.Optional(
    Type.Object({ cpus: Type.Number({ minimum: 0 }), memory_bytes: Type.Number({ minimum: 0 }) }),
  ),
});
export type Rendezvous = Static<typeof Rendezvous>;

/** Returns the spec with the host network if it has `nodes`, because ranks connect on arbitrary ports. */
export function withImpliedNetwork(spec: TaskSpec): TaskSpec {
  return spec.nodes === undefined ? spec : { host_network: true, ...spec };
}

const needsHostNetwork = 'its ranks use the host network to reach each other';

/** Returns the first field of the spec that a multi-node job cannot honour, or that requires one. */
export function checkMultiNode(
  spec: TaskSpec,
): { readonly field: string; readonly details: string } | undefined {
  if (spec.nodes === undefined) {
    const field = (['mpi', 'processes_per_node'] as const).find((name) => spec[name]);
    return field && { field, details: 'it applies only to a multi-node job; add --nodes' };
  }
  const conflicts: readonly (readonly [field: string, isSet: unknown, problem: string])[] = [
    ['lifetime', spec.lifetime === 'service', 'cannot be a service'],
    ['terminal', spec.terminal, 'cannot have a terminal; use muster exec on a running rank'],
    ['stdin', spec.stdin === 'stream', 'cannot read standard input; use --input'],
    ['volumes', spec.volumes, 'cannot use a volume, which is on one node; use --mount'],
    ['links', spec.links, `cannot have links, because ${needsHostNetwork}`],
    ['project_network', spec.project_network, `cannot join a project, because ${needsHostNetwork}`],
    ['host_network', spec.host_network === false, `needs it, because ${needsHostNetwork}`],
    ['network', spec.network === false, `needs it, because ${needsHostNetwork}`],
    [
      'isolation',
      spec.isolation === 'microvm',
      `cannot use a microVM, because ${needsHostNetwork}`,
    ],
    ['reuse', spec.reuse, 'cannot reuse a result; remove --reuse'],
    ['verify', spec.verify, 'cannot be verified on other nodes; remove --verify'],
    [
      'allow_untrusted',
      spec.allow_untrusted,
      'runs only on trusted nodes, because its ranks do not authenticate each other',
    ],
    ['command', spec.mpi && spec.command.length === 0, 'with --mpi needs a command'],
  ];
  const [field, , problem] = conflicts.find(([, isSet]) => isSet) ?? [];
  return field === undefined ? undefined : { field, details: `a multi-node job ${problem}` };
}

/** @param gpuCount The GPUs that the rank was assigned. With `all_gpus`, that differs between the ranks. */
function processesOf({ processes_per_node: count }: TaskSpec, gpuCount: number): number {
  return count ?? Math.max(1, gpuCount);
}

/** Returns the variable from which rank 0 of an MPI program reads the number of processes of each rank. */
export function processCountsVariable(
  spec: TaskSpec,
  gpuCounts: readonly number[],
): Readonly<Record<string, string>> {
  const counts = gpuCounts.map((gpuCount) => processesOf(spec, gpuCount));
  return spec.mpi ? { MUSTER_MPI_PROCESSES: counts.join(' ') } : {};
}

/** The host name of a rank, and the addresses of all ranks by host name. */
export interface Peers {
  readonly hostname: string;
  readonly hosts: Readonly<Record<string, string>>;
  /** The addresses that may connect to the rank. */
  readonly admitted?: readonly string[];
}

/** A machine often resolves its own name to 127.0.1.1, and the names of the others not at all. */
export function peersOf(rendezvous: Rendezvous): Peers {
  const { rank, names, addresses, other_addresses: others = [] } = rendezvous;
  const hosts = Object.fromEntries(names.map((name, at) => [name, addresses[at] ?? '']));
  return { hostname: names[rank] ?? '', hosts, admitted: [...addresses, ...others] };
}

/** Returns the environment variables of a rank. The spec's `env` overrides them. */
export function rankVariables(
  spec: TaskSpec,
  { rank, addresses, port, interface: device, capacity }: Rendezvous,
  gpuCount: number,
): Readonly<Record<string, string>> {
  const [master = ''] = addresses;
  const size = String(addresses.length);
  const processes = processesOf(spec, gpuCount);
  const isOneEach = processes === 1 && (spec.processes_per_node === 1 || !spec.resources?.all_gpus);
  const { cpus, memory_bytes: memoryBytes } = { ...capacity, ...spec.resources, ...spec.limits };
  return {
    MUSTER_RANK: String(rank),
    MUSTER_WORLD_SIZE: size,
    MUSTER_HOSTS: addresses.join(','),
    MUSTER_PROCESSES_PER_NODE: String(processes),
    // An engine would see the whole machine, because a sandbox does not always show its limits.
    ...(cpus !== undefined && { MUSTER_RANK_CPUS: String(Math.max(1, Math.floor(cpus))) }),
    ...(memoryBytes && { MUSTER_RANK_MEMORY_BYTES: String(Math.floor(memoryBytes)) }),
    MASTER_ADDR: master,
    MASTER_PORT: String(port),
    NODE_RANK: String(rank),
    // These variables let `init_process_group()` work without a launcher. Omit them with several
    // processes per node, because Lightning would assume that a launcher has already started those
    // processes.
    ...(isOneEach && { RANK: String(rank), WORLD_SIZE: size, LOCAL_RANK: '0' }),
    // torchrun reads the default of each flag from PET_ followed by the name of the flag.
    PET_NNODES: size,
    PET_NODE_RANK: String(rank),
    PET_NPROC_PER_NODE: String(processes),
    PET_MASTER_ADDR: master,
    PET_MASTER_PORT: String(port),
    PET_LOCAL_ADDR: addresses[rank] ?? '',
    ...interfaceVariables(device, addresses),
  };
}

/** By default, gloo uses the address of the host name, which is often 127.0.1.1. */
export function interfaceVariables(
  device: string | undefined,
  addresses: readonly string[],
): Readonly<Record<string, string>> {
  if (device === undefined) return {};
  return {
    GLOO_SOCKET_IFNAME: device,
    TP_SOCKET_IFNAME: device,
    // NCCL matches a prefix unless the name starts with `=`.
    NCCL_SOCKET_IFNAME: `=${device}`,
    UCX_NET_DEVICES: device,
    FI_TCP_IFACE: device,
    // Open MPI tries every interface, including a docker0 that has the same address on all nodes.
    // mpirun passes its own value to all nodes, whose interfaces can have other names.
    OMPI_MCA_btl_tcp_if_include: commonSubnetOf(addresses) ?? device,
  };
}

/** Returns the smallest subnet, such as `10.0.0.0/30`, with all addresses. It is IPv4, and at most a /8. */
function commonSubnetOf(addresses: readonly string[]): string | undefined {
  if (!addresses.every((address) => /^\d+(\.\d+){3}$/.test(address))) return undefined;
  const [first = 0, ...others] = addresses.map((address) =>
    address.split('.').reduce((number, byte) => (number << 8) | Number(byte), 0),
  );
  const length = Math.clz32(others.reduce((bits, other) => bits | (first ^ other), 0));
  if (length < 8) return undefined;
  const network = first & (-1 << (32 - length));
  return `${[24, 16, 8, 0].map((shift) => (network >>> shift) & 255).join('.')}/${length}`;
}
