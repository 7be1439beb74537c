/** A virtual machine for tests, built from Linux namespaces. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '../../support/until.ts';
import { Disk } from './disk.ts';
import { type Ended, type ExecuteOptions, Running, userEnvironment } from './execute.ts';

/** Init process of a machine. It adopts and reaps orphaned processes. */
const firstProcess = `
  ip link set lo up && echo "$1" >/proc/sys/kernel/hostname && mount --bind "$2" /etc/machine-id || exit 1
  echo booted
  while :; do sleep 1000 & wait; done`;

/**
 * Replaces the state that a reboot discards: /dev/shm and the boot ID. A sandbox can mount /proc only
 * while one proc file system is fully visible, so this first mounts a second one.
 */
const resetVolatileState = `
  mount -t tmpfs -o mode=1777 tmpfs /dev/shm &&
  mkdir -p "$1/proc" && mount -t proc proc "$1/proc" && echo "$2" >"$1/boot-id" &&
  mount --bind "$1/boot-id" /proc/sys/kernel/random/boot_id`;

interface Process {
  readonly pid: number;
  readonly parentPid: number;
  readonly commandLine: string;
}

/**
 * A test machine with its own network, PIDs, host name and machine ID. It shares the file system
 * and cgroups with the host. Its namespaces are anonymous, and it always dies with the test
 * process.
 *
 * A machine with its own disk also gets a new boot ID and an empty /dev/shm whenever it is powered on.
 */
export class Machine {
  readonly name: string;
  /** Directory that holds the machine's files. */
  readonly directory: string;
  readonly disk: Disk | undefined;
  /** The system disk `disk`, and those of `addDisk`. */
  readonly disks: Disk[];
  /** Programs that start from now on get one CPU, and yield it to those of other machines. */
  hasSlowCpu = false;
  #unshareProcess: ChildProcess | undefined;
  #firstPid = 0;
  /** Host PIDs of the processes that `freeze` has stopped. */
  readonly #frozen = new Set<number>();
  /** The `nsenter` parents of frozen processes. Each stops itself when its child stops. */
  readonly #frozenParents = new Set<number>();

  constructor(name: string, directory: string, disk?: Disk) {
    this.name = name;
    this.directory = directory;
    this.disk = disk;
    this.disks = disk ? [disk] : [];
  }

  /** Adds a data disk of a size such as `4G`, and returns a directory on it. */
  async addDisk(name: string, size: string, parent = this.directory): Promise<string> {
    const disk = await Disk.create(parent, size, name);
    await disk.mount(this.firstPid);
    this.disks.push(disk);
    return disk.directory;
  }

  /** Host PID of the machine's init process, which identifies its namespaces. */
  get firstPid(): number {
    if (this.#firstPid === 0) throw new Error(`${this.name} is off`);
    return this.#firstPid;
  }

  get isOn(): boolean {
    return this.#firstPid !== 0;
  }

  async powerOn(): Promise<void> {
    const machineId = join(this.directory, 'machine-id');
    const id = createHash('sha256').update(this.directory).digest('hex').slice(0, 32);
    await writeFile(machineId, `${id}\n`);
    const isolate = ['unshare', '--fork', '--kill-child', '--mount-proc', '--pid'];
    const namespaces = ['--net', '--mount', '--uts', '--ipc'];
    const first = ['sh', '-c', firstProcess, 'sh', this.name, machineId];
    const unshareProcess = spawn(
      'setpriv',
      ['--pdeathsig', 'KILL', ...isolate, ...namespaces, ...first],
      {
        env: userEnvironment(),
        stdio: ['ignore', 'pipe', 'pipe'],
      },
    );
    let errorOutput = '';
    unshareProcess.stderr.on('data', (chunk: Buffer) => {
      errorOutput += chunk.toString();
    });
    const [line] = await Promise.race([
      once(unshareProcess.stdout, 'data'),
      once(unshareProcess, 'exit'),
    ]);
    if (String(line) !== 'booted\n') throw new Error(`${this.name} failed to boot: ${errorOutput}`);
    this.#unshareProcess = unshareProcess;
    this.#firstPid = childOf(unshareProcess);
    for (const disk of this.disks) await disk.mount(this.#firstPid);
    if (!this.disk) return;
    await this.expect('sh', '-c', resetVolatileState, 'sh', this.directory, randomUUID());
  }

  /**
   * Kills all of the machine's processes at once. The kernel still closes their connections and
   * writes their data; `TestBed.cutPower` prevents both.
   */
  async powerOff(): Promise<void> {
    const unshareProcess = this.#unshareProcess;
    if (!unshareProcess) return;
    for (const disk of this.disks) await disk.resetDevice();
    const ended = once(unshareProcess, 'exit');
    process.kill(this.#firstPid, 'SIGKILL');
    this.#unshareProcess = undefined;
    this.#firstPid = 0;
    // The machine cannot die until each `nsenter` has reaped its child. Resume them repeatedly,
    // because one may not have stopped itself yet.
    const resuming = setInterval(() => resumeAll(this.#frozenParents), 20);
    await ended.finally(() => clearInterval(resuming));
    resumeAll(this.#frozenParents);
    this.#frozen.clear();
    this.#frozenParents.clear();
    for (const disk of this.disks) await disk.untilDetached();
  }

  /**
   * Stops every process on the machine, including those in sandboxes, until `thaw` is called. The
   * kernel still acknowledges TCP segments.
   */
  freeze(): void {
    const stop = (pid: number): void => {
      if (this.#frozen.has(pid)) return;
      signalIfAlive(pid, 'SIGSTOP');
      this.#frozen.add(pid);
    };
    // Repeat until no process has forked in the meantime.
    for (let count = -1; count < this.#frozen.size;) {
      count = this.#frozen.size;
      for (const { pid, parentPid } of this.processes()) {
        if (isNsenter(parentPid)) this.#frozenParents.add(parentPid);
        stop(pid);
      }
      for (const pid of this.#frozen) childrenOf(pid).forEach(stop);
    }
  }

  thaw(): void {
    // Keep the parents, so that `powerOff` can still resume one that stops itself late.
    resumeAll([...this.#frozen, ...this.#frozenParents]);
    this.#frozen.clear();
  }

  /** Returns the `nsenter` command that runs a program on this machine. */
  command(program: string, args: readonly string[], cwd = '/'): [string, string[]] {
    const namespaces = ['--net', '--pid', '--mount', '--uts', '--ipc', `--wdns=${cwd}`];
    const slow = this.hasSlowCpu ? ['nice', '-n', '2', 'taskset', '-c', '0'] : [];
    return [
      'nsenter',
      [`--target=${this.firstPid}`, ...namespaces, '--', ...slow, program, ...args],
    ];
  }

  /** Starts a program on this machine in its own process group. */
  start(program: string, args: readonly string[], options: ExecuteOptions = {}): Running {
    const { cwd, ...rest } = options;
    return new RunningInside(...this.command('setsid', [program, ...args], cwd), rest);
  }

  execute(program: string, args: readonly string[], options?: ExecuteOptions): Promise<Ended> {
    return this.start(program, args, options).ended;
  }

  /** Runs a program and returns its stdout. Rejects unless it exits with 0. */
  async expect(program: string, ...args: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await this.execute(program, args);
    if (exitCode === 0) return stdout;
    throw new Error(`${program} ${args.join(' ')} on ${this.name}: ${stdout}${stderr}`);
  }

  /** Returns the runners that are currently running an attempt. */
  busyRunners(): readonly Process[] {
    const all = this.processes();
    const parents = new Set(all.map(({ parentPid }) => parentPid));
    const runners = all.filter(({ commandLine }) => commandLine.includes('.exec/runner.sh'));
    // A forked child has the runner's command line until it calls exec.
    const pids = new Set(runners.map(({ pid }) => pid));
    return runners.filter(({ pid, parentPid }) => parents.has(pid) && !pids.has(parentPid));
  }

  /** Returns the machine's processes with their host PIDs, excluding those in sandboxes. */
  processes(): readonly Process[] {
    const pidNamespace = readlinkSync(`/proc/${this.firstPid}/ns/pid`);
    return hostPids().flatMap((pid) => {
      try {
        if (readlinkSync(`/proc/${pid}/ns/pid`) !== pidNamespace) return [];
        const commandLine = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ');
        const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
        // The command name may contain any character. State and parent PID are the first fields
        // after it.
        const parentPid = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
        return [{ pid, parentPid, commandLine }];
      } catch {
        // The process exited during the scan.
        return [];
      }
    });
  }
}

function hostPids(): readonly number[] {
  return readdirSync('/proc')
    .filter((entry) => /^\d+$/.test(entry))
    .map(Number);
}

/** Returns the children of all threads of a process, or none if it has exited. */
function childrenOf(pid: number): readonly number[] {
  const read = (thread: string) => {
    try {
      return readFileSync(`/proc/${pid}/task/${thread}/children`, 'utf8').match(/\d+/g) ?? [];
    } catch {
      return [];
    }
  };
  try {
    return readdirSync(`/proc/${pid}/task`).flatMap(read).map(Number);
  } catch {
    return [];
  }
}

function isNsenter(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8') === 'nsenter\n';
  } catch {
    return false;
  }
}

function resumeAll(pids: Iterable<number>): void {
  for (const pid of pids) signalIfAlive(pid, 'SIGCONT');
}

function signalIfAlive(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has exited.
  }
}

/**
 * A program running on a machine. The spawned process is `nsenter`, and the program is its child.
 */
class RunningInside extends Running {
  protected override leader(): number | undefined {
    const hasExited = this.child.exitCode !== null || this.child.signalCode !== null;
    return hasExited ? undefined : childOf(this.child);
  }
}

/** Returns the PID of a process's only child. Throws unless there is exactly one. */
export function childOf({ pid }: ChildProcess): number {
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim();
  if (!/^\d+$/.test(children)) throw new Error(`process ${pid} has children: ${children}`);
  return Number(children);
}

/** Like `childOf`, but waits for a newly started process to fork. */
export function untilChildOf(process: ChildProcess): Promise<number> {
  return until('the child process exists', () => childOf(process));
}
