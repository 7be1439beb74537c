/** A virtual machine for tests, built from Linux namespaces. */
import { type ChildProcess, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '../../support/until.ts';
import { type Ended, type ExecuteOptions, Running, userEnvironment } from './execute.ts';

/** Init process of a machine. It adopts and reaps orphaned processes. */
const firstProcess = `
  ip link set lo up && echo "$1" >/proc/sys/kernel/hostname && mount --bind "$2" /etc/machine-id || exit 1
  echo booted
  while :; do sleep 1000 & wait; done`;

interface Process {
  readonly pid: number;
  readonly parentPid: number;
  readonly commandLine: string;
}

/**
 * A test machine with its own network, PIDs, host name and machine ID. It shares the file system
 * and cgroups with the host. Its namespaces are anonymous, and it always dies with the test
 * process.
 */
export class Machine {
  readonly name: string;
  /** Directory that holds the machine's files. */
  readonly directory: string;
  #unshareProcess: ChildProcess | undefined;
  #firstPid = 0;

  constructor(name: string, directory: string) {
    this.name = name;
    this.directory = directory;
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
  }

  /** Simulates a power failure by killing all of the machine's processes at once. */
  async powerOff(): Promise<void> {
    const unshareProcess = this.#unshareProcess;
    if (!unshareProcess) return;
    const ended = once(unshareProcess, 'exit');
    process.kill(this.#firstPid, 'SIGKILL');
    this.#unshareProcess = undefined;
    this.#firstPid = 0;
    await ended;
  }

  /** Returns the `nsenter` command that runs a program on this machine. */
  command(program: string, args: readonly string[], cwd = '/'): [string, string[]] {
    const namespaces = ['--net', '--pid', '--mount', '--uts', '--ipc', `--wdns=${cwd}`];
    return ['nsenter', [`--target=${this.firstPid}`, ...namespaces, '--', program, ...args]];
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

  /** Returns the supervisors that are currently running an attempt. */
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
    return readdirSync('/proc').flatMap((entry) => {
      if (!/^\d+$/.test(entry)) return [];
      try {
        if (readlinkSync(`/proc/${entry}/ns/pid`) !== pidNamespace) return [];
        const commandLine = readFileSync(`/proc/${entry}/cmdline`, 'utf8').replaceAll('\0', ' ');
        const stat = readFileSync(`/proc/${entry}/stat`, 'utf8');
        // The command name may contain any character. State and parent PID are the first fields
        // after it.
        const parentPid = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
        return [{ pid: Number(entry), parentPid, commandLine }];
      } catch {
        // The process exited during the scan.
        return [];
      }
    });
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
