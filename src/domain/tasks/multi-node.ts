/**
 * The rules for the spec of a multi-node job, and the environment and command of each of its ranks.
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
  /** The TCP port for rank 0 to listen on. */
  port: Type.Integer({ minimum: 1, maximum: 65_535 }),
  /** The network interface that has this rank's address. Absent if the node has not reported it. */
  interface: Type.Optional(Type.String({ maxLength: 64 })),
  /** Whether the controller handles `rank_start_request`. */
  has_barrier: Type.Optional(Type.Boolean()),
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
}

/** A machine often resolves its own name to 127.0.1.1, and the names of the others not at all. */
export function peersOf({ rank, names, addresses }: Rendezvous): Peers {
  const hosts = Object.fromEntries(names.map((name, at) => [name, addresses[at] ?? '']));
  return { hostname: names[rank] ?? '', hosts };
}

/** Returns the environment variables of a rank. The spec's `env` overrides them. */
export function rankVariables(
  spec: TaskSpec,
  { rank, addresses, port, interface: device }: Rendezvous,
  gpuCount: number,
): Readonly<Record<string, string>> {
  const [master = ''] = addresses;
  const size = String(addresses.length);
  const processes = processesOf(spec, gpuCount);
  const isOneEach = processes === 1 && (spec.processes_per_node === 1 || !spec.resources?.all_gpus);
  return {
    MUSTER_RANK: String(rank),
    MUSTER_WORLD_SIZE: size,
    MUSTER_HOSTS: addresses.join(','),
    MUSTER_PROCESSES_PER_NODE: String(processes),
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
    ...interfaceVariables(device),
  };
}

/** By default, gloo uses the address of the host name, which is often 127.0.1.1. */
export function interfaceVariables(device: string | undefined): Readonly<Record<string, string>> {
  if (device === undefined) return {};
  return {
    GLOO_SOCKET_IFNAME: device,
    TP_SOCKET_IFNAME: device,
    // NCCL matches a prefix unless the name starts with `=`.
    NCCL_SOCKET_IFNAME: `=${device}`,
    UCX_NET_DEVICES: device,
    FI_TCP_IFACE: device,
    // Open MPI tries every interface, including a docker0 that has the same address on all nodes.
    OMPI_MCA_btl_tcp_if_include: device,
  };
}

/** Open MPI would split this text at a comma. */
const openMpiRemedy = '--mpi needs a program built for MPICH; or use sbatch with mpirun';

/**
 * Starts an MPICH program without SSH. Rank 0 runs mpiexec, and every rank runs the proxy that mpiexec
 * would otherwise start through SSH. The proxy is restarted every second while its connection is refused,
 * because rank 0 may still be fetching its inputs. Its own `--retries` has no delay between the attempts.
 *
 * `-wdir` and `-genvnone` give each process the directory and the environment of its own node. The
 * processes write to descriptors 7 and 8, so that their output stays in the log of their own rank.
 *
 * Open MPI would run each process as a program of size 1. If its `pml` does not exist, MPI_Init prints that
 * name and fails. Version 4 prints it only if `ess_singleton_isolated` keeps it from starting a daemon.
 */
const mpiScript = `
mpiexec=$(command -v mpiexec.hydra) && proxy=$(command -v hydra_pmi_proxy) || {
  echo "muster: --mpi requires MPICH, but mpiexec.hydra or hydra_pmi_proxy is not on the PATH of $MUSTER_NODE" >&2
  exit 127
}
[ $((MUSTER_WORLD_SIZE * MUSTER_PROCESSES_PER_NODE)) = 1 ] ||
  export OMPI_MCA_ess_singleton_isolated=1 OMPI_MCA_pml='${openMpiRemedy}'
exec 7>&1 8>&2
set -- /bin/sh -c 'exec "$@" >&7 2>&8 7>&- 8>&-' sh "$@"
join() {
  waited=0
  while :; do
    messages=$("$proxy" --control-port "$MASTER_ADDR:$MASTER_PORT" --rmk user --launcher manual --demux poll \\
      --pgid 0 --retries 0 --usize -2 --pmi-port 0 --gpus-per-proc -2 --proxy-id "$MUSTER_RANK" 2>&1)
    status=$?
    case $messages in *'unable to connect'*'Connection refused'*) sleep 1 ;; *) break ;; esac
    waited=$((waited + 1))
    [ $waited != 60 ] ||
      echo "muster: waiting for rank 0 at $MASTER_ADDR:$MASTER_PORT; if it has started, check its firewall" >&2
  done
  [ -z "$messages" ] || printf '%s\\n' "$messages" >&2
  exit $status
}
[ "$MUSTER_RANK" = 0 ] || join
join &
hosts= rank=0 total=0
for count in \${MUSTER_MPI_PROCESSES:-$(yes "$MUSTER_PROCESSES_PER_NODE" | head -n "$MUSTER_WORLD_SIZE")}; do
  hosts=\${hosts:+$hosts,}rank$rank:$count rank=$((rank + 1)) total=$((total + count))
done
status=$({ {
  MPIEXEC_PORT_RANGE=$MASTER_PORT:$MASTER_PORT "$mpiexec" -launcher manual -localhost "$MASTER_ADDR" \\
    -hosts "$hosts" -n $total -wdir /proc/self/cwd -genvnone "$@"
  echo $? >&6
} | grep -v ^HYDRA_LAUNCH >&2; } 6>&1)
exit "\${status:-1}"
`;

/** Returns the command that a rank runs. */
export function rankCommand({ mpi }: TaskSpec, command: readonly string[]): readonly string[] {
  return mpi ? ['/bin/sh', '-c', mpiScript, 'sh', ...command] : command;
}
