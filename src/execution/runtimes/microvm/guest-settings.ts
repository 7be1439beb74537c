/** Renders the settings files that launcher.sh and guest-init.sh read, including QEMU's arguments. */

import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { guestMemoryBytes } from '../../../domain/runtimes/microvm.ts';
import { shellQuote } from '../../exec-driver/runner/runner.ts';
import { systemDirectories } from '../../images/workdir-files.ts';
import { renderHosts } from '../../model/hosts-file.ts';
import { hostEntriesOf } from '../../network/host-names.ts';
import { egress } from '../../network/model.ts';
import { hostsOf } from '../../network/network-namespaces.ts';
import type { Launch } from '../../ports.ts';

export interface Guest {
  readonly launch: Launch;
  readonly qemu: string;
  readonly busybox: string;
  readonly usesKvm: boolean;
  readonly memoryBytes: number;
  readonly hostName: string;
  readonly user: { readonly uid: number; readonly gid: number };
  /** Empty for a test boot. */
  readonly command: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly workdir: string;
  /** See `workdirToKeep`. */
  readonly keepsWorkdir: boolean;
  readonly stopSignal: number;
  /** Entry N is shared as `mounts/N`. `takesImageFiles` applies if it is an empty directory. */
  readonly mounts: readonly { readonly target: string; readonly takesImageFiles: boolean }[];
}

/** The number of terminals, including one for health checks. Each takes 4 MiB of the guest's memory. */
const terminalCount = 4;
/**
 * The CPU model with KVM. Nested virtualisation is off, because it exposes the most complex part of KVM
 * to the guest.
 */
const kvmCpu = 'host,vmx=off,svm=off';
/**
 * The CPU model under emulation. It adds the x86-64-v2 extensions, which many images need, and a source
 * of entropy.
 */
const emulatedCpu = 'qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,+rdrand';
const emulatedKernelOptions = [
  'tsc=reliable no_timer_check mitigations=off',
  // Disable address space randomisation, which would make QEMU translate a program again at each start.
  'norandmaps',
  // Tracing and other debugging interfaces account for a third of the kernel's boot time.
  'initcall_blacklist=init_kprobe_trace,tracer_init_tracefs,trace_eval_init,slab_sysfs_init',
].join(' ');

const words = (list: readonly string[]) => list.map(shellQuote).join(' ');

/** Renders shell variable assignments. A boolean becomes `1` or the empty string. */
function assignments(values: Readonly<Record<string, string | number | boolean>>): string[] {
  return Object.entries(values).map(([name, value]) => {
    const text = typeof value === 'boolean' ? '1'.repeat(Number(value)) : String(value);
    return `${name}=${shellQuote(text)}`;
  });
}

function portsOf({ listeners = [] }: Launch, protocol: 'tcp' | 'udp'): number[] {
  return [...new Set(listeners.filter((it) => it.protocol === protocol).map(({ port }) => port))];
}

/** Each linked service, with its address in the sandbox and in the guest. */
function linksOf({ links = {} }: Launch) {
  return hostsOf(links).map(([name, outer], index) => {
    return { name, outer, inner: `192.0.0.${200 + index}`, port: links[name] };
  });
}

function hasInterface({ network, listeners, links }: Launch): boolean {
  return network !== 'none' || (listeners ?? links) !== undefined;
}

/** Renders `/vm/scripts/settings`. */
export function renderLauncherSettings(guest: Guest): string {
  const { launch, qemu, usesKvm } = guest;
  const kernelOptions = 'console=ttyS0 quiet panic=-1 oops=panic reboot=t cryptomgr.notests';
  const variables = assignments({
    qemu,
    is_emulated: !usesKvm,
    kernel_options: usesKvm ? kernelOptions : `${kernelOptions} ${emulatedKernelOptions}`,
    ports: portsOf(launch, 'tcp').join(' '),
    boot_seconds: driverLimits.microvmBootMsMax / 1000,
    hang_seconds: driverLimits.microvmSilenceMsMax / 1000,
  });
  return [...variables, `set -- ${words(qemuArguments(guest))}`, ''].join('\n');
}

/**
 * The serial ports of three sessions without a terminal; see pipes.sh. The guest allocates 4 MiB of buffers
 * for each port, which `microvmKernelBytes` must cover.
 */
const pipePorts = [9, 10, 11, 12, 13, 14];

/** Returns QEMU's arguments. None of them contains text from the task's spec. */
function qemuArguments({ launch, busybox, usesKvm, memoryBytes }: Guest): string[] {
  const cpus = Math.min(driverLimits.microvmCpusMax, Math.max(1, Math.ceil(launch.cpus ?? 1)));
  const fifos = (id: string) => ['-chardev', `pipe,id=${id},path=${id}`];
  // QEMU writes a log synchronously, so no output is still queued when the guest reports its exit.
  const output = (id: string, fd: number) => [
    '-chardev',
    `file,id=${id},path=/dev/null,logfile=/proc/self/fd/${fd},logappend=on`,
  ];
  const share = (id: string, options: string) => [
    ...['-fsdev', `local,id=${id},${options},multidevs=remap`],
    ...['-device', `virtio-9p-device,fsdev=${id},mount_tag=${id}`],
  ];
  const terminals = Array.from({ length: terminalCount }, (_, slot) => [
    ...fifos(`terminal-${slot}`),
    ...['-device', `virtconsole,chardev=terminal-${slot},nr=${5 + slot}`],
  ]);
  const network = [
    // A guest never addresses the network of its sandbox, so both can have the same range.
    `user,id=net,net=${egress.range},ipv6=off,restrict=${launch.network === 'none' ? 'on' : 'off'}`,
    ...portsOf(launch, 'udp').map((port) => `hostfwd=udp:127.0.0.1:${port}-:${port}`),
    ...linksOf(launch).map(
      ({ inner, outer, port }) =>
        `guestfwd=tcp:${inner}:${port}-cmd:${busybox} nc ${outer} ${port}`,
    ),
  ];
  return [
    ...['-machine', 'microvm,rtc=on', '-nodefaults', '-no-user-config', '-no-reboot'],
    ...['-accel', usesKvm ? 'kvm' : 'tcg,tb-size=32', '-cpu', usesKvm ? kvmCpu : emulatedCpu],
    ...['-smp', String(cpus), '-m', `${guestMemoryBytes(memoryBytes) / 2 ** 20}M`],
    // QEMU starts a relay process for each connection to a linked service.
    ...['-sandbox', `on,obsolete=deny${launch.links ? '' : ',elevateprivileges=deny,spawn=deny'}`],
    ...['-display', 'none', '-kernel', '/vm/boot/kernel', '-initrd', '/vm/boot/initrd'],
    ...[...fifos('monitor'), '-mon', 'monitor'],
    ...[...fifos('terminal-console'), '-serial', 'chardev:terminal-console'],
    ...share('host', 'path=/vm/share,security_model=none'),
    ...share('image', 'path=/vm/image,security_model=mapped-file,readonly=on'),
    ...['-device', `virtio-serial-device,max_ports=${5 + terminalCount + pipePorts.length}`],
    ...[...fifos('control'), ...output('stdout', 4), ...output('stderr', 5)],
    ...['-chardev', 'stdio,id=stdin,signal=off'],
    ...['control', 'stdout', 'stderr', 'stdin'].flatMap((id, index) => [
      '-device',
      `virtserialport,chardev=${id},nr=${index + 1}`,
    ]),
    ...terminals.flat(),
    ...pipePorts.flatMap((port) => [
      ...fifos(`port-${port}`),
      '-device',
      `virtserialport,chardev=port-${port},nr=${port}`,
    ]),
    ...(hasInterface(launch)
      ? ['-netdev', network.join(), '-device', 'virtio-net-device,netdev=net']
      : []),
  ];
}

/** Renders the file that the guest reads as `/host/task`. */
export function renderTaskSettings(guest: Guest): string {
  const { launch, hostName, env, command, mounts } = guest;
  const hex = (port: number) => port.toString(16).toUpperCase().padStart(4, '0');
  const links = linksOf(launch).map(({ name, inner }) => [name, inner] as const);
  const variables = assignments({
    is_test: command.length === 0,
    uid: guest.user.uid,
    gid: guest.user.gid,
    workdir: guest.workdir,
    keeps_workdir: guest.keepsWorkdir,
    system_directories: systemDirectories.join(' '),
    search_path: env['PATH'] ?? '',
    host_name: hostName,
    hosts: renderHosts(hostName, hostEntriesOf(launch, links)),
    cluster_ca: launch.cluster?.caPem ?? '',
    stop_signal: guest.stopSignal,
    memory_bytes: guest.memoryBytes,
    pids: launch.pids ?? 'max',
    file_blocks:
      launch.fileSizeBytes === undefined ? 'unlimited' : Math.ceil(launch.fileSizeBytes / 512),
    has_stdin: launch.stdin,
    has_terminal: launch.terminal === true,
    has_interface: hasInterface(launch),
    has_route: launch.network !== 'none',
    ports: portsOf(launch, 'tcp')
      .map((port) => `${port}:${hex(port)}`)
      .join(' '),
  });
  const entries = Object.entries(env)
    .filter(([name]) => !Object.hasOwn(launch.secrets ?? {}, name))
    .map((entry) => entry.join('='));
  const attached = mounts.map(
    ({ target, takesImageFiles }, index) =>
      `attach_mount ${index} ${words([target, takesImageFiles ? 'fill' : ''])}; `,
  );
  return [
    ...variables,
    `with_command() { "$@" ${words(command)}; }`,
    `with_environment() { exec /bin/env -- ${words(entries)} "$@"; }`,
    `attach_mounts() { ${attached.join('')}:; }`,
    '',
  ].join('\n');
}
