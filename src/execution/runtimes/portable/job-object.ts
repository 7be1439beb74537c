/**
 * The `ProcessTree` of Windows: a Job Object. The runner joins the job itself before it starts the
 * command, so no descendant ever runs outside it. Windows ends the job when the runner exits.
 */

import { dlopen } from 'bun:ffi';
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { startProgram } from '../../../lib/system/programs.ts';
import { quoteArgument, verbatimArguments, windowsEnvironment } from './model/windows-command.ts';
import type { ProcessTree, TreeUsage } from './ports.ts';

const JobObjectBasicAccountingInformation = 1;
const JobObjectBasicProcessIdList = 3;
const JobObjectExtendedLimitInformation = 9;
const JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE = 0x2000;
/** PROCESS_TERMINATE, PROCESS_VM_READ, PROCESS_QUERY_INFORMATION and PROCESS_SUSPEND_RESUME. */
const processAccess = 0x1 | 0x10 | 0x400 | 0x800;
/** The number of process ids that one query returns. */
const listedMax = 8192;
/** How often to list the job again for processes that started while others were being suspended. */
const suspendRoundsMax = 10;
const terminatedExitCode = 1;

type Environment = Readonly<Record<string, string | undefined>>;

export class JobObject implements ProcessTree {
  readonly #kernel = dlopen('kernel32.dll', {
    CreateJobObjectW: { args: ['ptr', 'ptr'], returns: 'u64' },
    SetInformationJobObject: { args: ['u64', 'int', 'ptr', 'int'], returns: 'int' },
    QueryInformationJobObject: { args: ['u64', 'int', 'ptr', 'int', 'ptr'], returns: 'int' },
    AssignProcessToJobObject: { args: ['u64', 'u64'], returns: 'int' },
    IsProcessInJob: { args: ['u64', 'u64', 'ptr'], returns: 'int' },
    GetCurrentProcess: { args: [], returns: 'u64' },
    OpenProcess: { args: ['int', 'int', 'int'], returns: 'u64' },
    TerminateProcess: { args: ['u64', 'int'], returns: 'int' },
    K32GetProcessMemoryInfo: { args: ['u64', 'ptr', 'int'], returns: 'int' },
    GetExitCodeProcess: { args: ['u64', 'ptr'], returns: 'int' },
    CloseHandle: { args: ['u64'], returns: 'int' },
  }).symbols;
  readonly #native = dlopen('ntdll.dll', {
    NtSuspendProcess: { args: ['u64'], returns: 'int' },
    NtResumeProcess: { args: ['u64'], returns: 'int' },
  }).symbols;
  readonly #job = this.#kernel.CreateJobObjectW(null, null);
  readonly #suspended = new Set<number>();
  readonly #systemEnv: Environment;
  /** A handle to the command's process. */
  #command = 0n;

  constructor(systemEnv: Environment) {
    this.#systemEnv = systemEnv;
  }

  spawn(command: readonly string[], directory: string, taskEnv: Readonly<Record<string, string>>) {
    const kernel = this.#kernel;
    // JOBOBJECT_EXTENDED_LIMIT_INFORMATION, with LimitFlags at offset 16.
    const limits = Buffer.alloc(144);
    limits.writeUInt32LE(JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE, 16);
    const isInJob =
      kernel.SetInformationJobObject(
        this.#job,
        JobObjectExtendedLimitInformation,
        limits,
        limits.length,
      ) !== 0 && kernel.AssignProcessToJobObject(this.#job, kernel.GetCurrentProcess()) !== 0;
    if (!isInJob) throw new Error('cannot create a Job Object');
    const cwd = resolve(directory);
    const env = windowsEnvironment(this.#systemEnv, taskEnv);
    const program = findProgram(command[0] ?? '', cwd, env);
    const child = startProgram(program, verbatimArguments(command), {
      cwd,
      env,
      argv0: quoteArgument(program),
      windowsVerbatimArguments: true,
      windowsHide: true,
    });
    this.#command = kernel.OpenProcess(processAccess, 0, child.pid ?? 0);
    return child;
  }

  exitCode(): number | undefined {
    const code = new Uint32Array(1);
    return this.#kernel.GetExitCodeProcess(this.#command, code) === 0 ? undefined : code[0];
  }

  signal(): boolean {
    this.#forEach((handle) => this.#kernel.TerminateProcess(handle, terminatedExitCode));
    return true;
  }

  setPaused(isPaused: boolean): void {
    const suspended = this.#suspended;
    if (!isPaused) {
      this.#forEach((handle, pid) => suspended.has(pid) && this.#native.NtResumeProcess(handle));
      return suspended.clear();
    }
    for (let round = 0, before = -1; round < suspendRoundsMax && before < suspended.size; round++) {
      before = suspended.size;
      this.#forEach((handle, pid) => {
        if (!suspended.has(pid) && this.#native.NtSuspendProcess(handle) === 0) suspended.add(pid);
      });
    }
  }

  measure(): TreeUsage {
    let processes = 0;
    let memoryBytes = 0;
    this.#forEach((handle) => {
      // PROCESS_MEMORY_COUNTERS, with WorkingSetSize at offset 16.
      const counters = Buffer.alloc(72);
      this.#kernel.K32GetProcessMemoryInfo(handle, counters, counters.length);
      processes += 1;
      memoryBytes += Number(counters.readBigUInt64LE(16));
    });
    // User and kernel time in units of 100 ns. They include the runner's own.
    const times = this.#query(JobObjectBasicAccountingInformation, 48);
    const jobMs = Number(times.readBigUInt64LE(0) + times.readBigUInt64LE(8)) / 10_000;
    const { user, system } = process.cpuUsage();
    return {
      processes,
      memoryBytes,
      cpuMs: Math.max(0, Math.round(jobMs - (user + system) / 1000)),
    };
  }

  #query(informationClass: number, bytes: number): Buffer {
    const result = Buffer.alloc(bytes);
    this.#kernel.QueryInformationJobObject(this.#job, informationClass, result, bytes, null);
    return result;
  }

  /** Calls `visit` with a handle to each process in the job, except the runner. */
  #forEach(visit: (handle: bigint, pid: number) => unknown): void {
    const list = this.#query(JobObjectBasicProcessIdList, 8 + 8 * listedMax);
    for (let index = 0; index < list.readUInt32LE(4); index++) {
      const pid = list.readUInt32LE(8 + 8 * index);
      const handle = pid === process.pid ? 0n : this.#kernel.OpenProcess(processAccess, 0, pid);
      if (handle === 0n) continue;
      // An unrelated process may have received the id since the query.
      const isMember = new Int32Array(1);
      this.#kernel.IsProcessInJob(handle, this.#job, isMember);
      if (isMember[0] !== 0) visit(handle, pid);
      this.#kernel.CloseHandle(handle);
    }
  }
}

/** Searches the working directory and then the task's PATH, as cmd.exe does. */
function findProgram(name: string, cwd: string, env: Environment): string {
  const [, path = ''] = Object.entries(env).find(([key]) => key.toUpperCase() === 'PATH') ?? [];
  const directories = /[\\/]/.test(name) ? [''] : ['', ...path.replaceAll('"', '').split(';')];
  const extensions = /\.(exe|com|bat|cmd)$/i.test(name) ? [''] : ['.com', '.exe', '.bat', '.cmd'];
  const found = directories
    .flatMap((directory) =>
      extensions.map((extension) => resolve(cwd, directory, name + extension)),
    )
    .find(isFile);
  if (found === undefined) throw Object.assign(new Error('not found'), { code: 'ENOENT' });
  // cmd.exe would interpret the arguments of a batch file, so the submitter must request that.
  if (/\.(bat|cmd)$/i.test(found))
    throw new Error(`it is a batch file; run it with: cmd /c ${name}`);
  return found;
}

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
