/** Runs the two steps of an installation, each as a job of the node in its own sandbox. See install.sh. */

import { posix } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import {
  packageFileKind,
  packageFilesPath,
  packagesMountPoint,
} from '../../../domain/tasks/packages.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { textOfPath } from '../../../lib/byte-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { definedFields } from '../../../lib/pick.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { repeat } from '../../../lib/repeat.ts';
import { fileTooLarge } from '../../../lib/size.ts';
import { decodeText } from '../../../lib/text.ts';
import type { ControllerFiles } from '../../../platform/link/ports.ts';
import type { ReadLog } from '../../task-files/ports/attempt-directories.ts';
import type { WorkFiles } from '../../task-files/ports/work-files.ts';
import { PreparationFailure, type PreparingAttempt } from '../../worker/node/attempt-hook.ts';
import { inputsHook } from '../../worker/node/hooks/inputs.ts';
import type { Worker } from '../../worker/node/worker.ts';
import { packageLimits } from '../limits.ts';
import { condarcOf } from '../model/conda-settings.ts';
import { parsePyproject, parseUvLock } from '../model/documents.ts';
import { failureCauseOf, isTemporary } from '../model/failure-causes.ts';
import { indexVariables } from '../model/index-order.ts';
import {
  cudaVersionOf,
  type Installation,
  type InstallPlan,
  planInstallation,
} from '../model/installation.ts';
import {
  type Activation,
  explicitFileOf,
  lockLineOf,
  logLinesOf,
  parseInstallerOutput,
  parseSolverOutput,
  summariseFailure,
  withoutSecrets,
} from '../model/installer-output.ts';
import type { InstalledList, PackageLock, SolverResult } from '../model/link-messages.ts';
import {
  includeOption,
  ownIndexesOf,
  referenceOf,
  requirementLines,
} from '../model/requirements.ts';
import type { InstallerHost } from '../ports.ts';
import script from './install.sh' with { type: 'text' };
import { installedListOf, summaryOf } from './installed-versions.ts';

export interface InstallerDeps {
  readonly clock: Clock;
  readonly host: InstallerHost;
  readonly files: Pick<ControllerFiles, 'fetchBlob' | 'readBlob' | 'flushBlobs'>;
  readonly workFiles: WorkFiles;
  readonly readLog: ReadLog;
  readonly runJob: Worker['runJob'];
  /** The resources that the node lends. */
  capacity(this: void): { readonly cpus: number; readonly memoryBytes: number };
}

/** An installation, with the rights and the network of the task that needs it. */
export interface InstallRequest extends Pick<Assignment, 'account' | 'role' | 'hasHostNetwork'> {
  readonly installation: Installation;
  readonly network: Pick<TaskSpec, 'network' | 'host_network'>;
  /** See `Launch.secrets`. */
  readonly secrets?: Readonly<Record<string, string>> | undefined;
  /** The name of the cached tree that the environment will become. */
  readonly tree?: string;
  /** Receives the last line of the installer's log. */
  readonly onProgress?: (line: string) => void;
}

interface Step {
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Variables that can contain logins. They replace those of the task. */
  readonly secrets?: Readonly<Record<string, string>>;
  /** The content of the files in installer/, by name. */
  readonly instructions: Readonly<Record<string, string | undefined>>;
  readonly needsMicromamba: boolean;
  readonly timeoutMs: number;
}

/** The result of an installation. */
export interface Installed {
  readonly activation: Activation;
  /** The `pip` part of a lock. */
  readonly pins: string[];
  readonly list: InstalledList;
}

interface StepResult {
  readonly stdout: string;
  /** The end of stderr. */
  readonly log: string;
  /** Undefined if the step has succeeded. */
  readonly failure: MusterError | undefined;
}

const instructionsPath = `${packagesMountPoint}/installer`;
const progressIntervalMs = 3000;
/** The solver describes each package in about 3 kB. */
const solutionBytesMax = 16 << 20;
const installerOutputBytesMax = 512 << 10;

/** The error of tasks whose packages cannot be installed on this node. */
export function installFailure(cause: string, log = ''): MusterError {
  return new PreparationFailure('packages_failed', `cannot install the packages: ${cause}`, log);
}

function failureOf({ network }: InstallRequest, log: string, cause = summariseFailure(log)) {
  const note = network.network ? '' : 'the task has --no-network, so nothing can be downloaded: ';
  return installFailure(note + cause, log);
}

export class Installer {
  readonly #deps: InstallerDeps;

  constructor(deps: InstallerDeps) {
    this.#deps = deps;
  }

  /** @throws INVALID_ARGUMENT */
  async plan(installation: Installation): Promise<InstallPlan> {
    const { packages = {} } = installation;
    const file = packages.files?.find((path) => packageFileKind(path) === 'conda');
    const text = file && (await this.#textOf(installation, `${packageFilesPath}/${file}`));
    return planInstallation(packages, text);
  }

  /** Returns the content of an input, by its path in the sandbox. */
  async #textOf({ inputs = [] }: Installation, path: string): Promise<string | undefined> {
    const file = inputs.find((it) => `${packagesMountPoint}/${it.path}` === textOfPath(path));
    if (file === undefined) return undefined;
    const name = posix.basename(path);
    if (file.size_bytes > limits.textFileBytesMax)
      throw fileTooLarge(name, limits.textFileBytesMax);
    return decodeText(await this.#deps.files.readBlob(file.sha256, file.size_bytes), name);
  }

  /** Returns the lines of all requirements, including those of included files. */
  async #requirementsOf(installation: Installation, plan: InstallPlan): Promise<readonly string[]> {
    const paths = new Set(plan.requirementFiles.map((path) => `${packageFilesPath}/${path}`));
    const follow = (lines: readonly string[], directory: string) => {
      for (const { option, target } of lines.map(referenceOf))
        if (includeOption.test(option)) paths.add(posix.resolve(directory, target));
      return lines;
    };
    const all = [follow(plan.requirements, directoryOf(installation))];
    for (const path of paths) {
      if (all.length > packageLimits.dependencyFilesMax + 1)
        throw new MusterError('INVALID_ARGUMENT', 'there are too many requirements files');
      const text = (await this.#textOf(installation, path)) ?? '';
      const { project } = path.endsWith('.toml') ? parsePyproject(text, 'pyproject.toml') : {};
      const lines = path.endsWith('.toml') ? (project?.dependencies ?? []) : requirementLines(text);
      all.push(follow(lines, posix.dirname(path)));
    }
    return all.flat();
  }

  /** Whether the node needs conda packages, because its own uv and Python are not enough. */
  async needsConda({ packages }: Installation, { isPythonOnly }: InstallPlan): Promise<boolean> {
    const { host } = this.#deps;
    const programs = ['uv', `python${packages?.python ?? 3}`].map((name) => host.hasProgram(name));
    return !isPythonOnly || (await Promise.all(programs)).includes(false);
  }

  /** Chooses the conda packages for a platform, which need not be this node's. */
  async solve(request: InstallRequest, platform: string): Promise<SolverResult> {
    const { channels, condaSpecs, pythonPin } = await this.plan(request.installation);
    const settings = await this.#deps.host.settings(request.role === 'admin');
    const step = {
      args: ['solve', '--platform', platform, ...condaSpecs],
      env: {
        MUSTER_ARCHITECTURE: platform === 'linux-64' ? 'x86_64' : platform.replace('linux-', ''),
        MUSTER_PYTHON_PIN: pythonPin,
        CONDA_OVERRIDE_CUDA: cudaVersionOf(request.installation, condaSpecs),
      },
      instructions: { 'condarc.yml': condarcOf(settings, { channels, pythonPin }) },
      needsMicromamba: true,
      timeoutMs: packageLimits.solveMsMax,
    };
    return await this.#run(request, step, solutionBytesMax, async ({ stdout, log, failure }) => {
      const output = parseSolverOutput(stdout);
      if (output.actions && !failure)
        return { conda: output.actions.LINK.map((it) => lockLineOf(it, channels, settings)) };
      const errors = (output.log_history ?? []).filter(({ level }) => /error|critical/.test(level));
      // The solver continues without a channel that is down, and then misses its packages.
      const outage = output.log_history?.find(({ message }) =>
        isTemporary(failureCauseOf(message)),
      );
      if (outage) throw failureOf(request, `error ${outage.message}`);
      if (output.solver_problems?.length)
        return {
          conflict: (errors[0]?.message ?? output.solver_problems.join('\n')).slice(0, 8000),
        };
      const [first] = errors;
      if (first) throw failureOf(request, `error ${first.message}`);
      throw failure ?? installFailure('micromamba has printed no solution', log);
    });
  }

  /**
   * Installs the packages, and resolves with the result of `save`.
   * @param save Receives the job, whose working directory is the environment.
   */
  async install<Result>(
    request: InstallRequest,
    plan: InstallPlan,
    { conda, pip }: PackageLock,
    save: (job: PreparingAttempt, made: Installed) => Promise<Result>,
  ): Promise<Result> {
    const { installation, secrets } = request;
    const { requirements, requirementFiles, lockFile } = plan;
    const settings = await this.#deps.host.settings(request.role === 'admin');
    const lines = await this.#requirementsOf(installation, plan);
    const lock = lockFile && (await this.#textOf(installation, `${packageFilesPath}/${lockFile}`));
    // The code of an editable project comes with the task, so that an edit needs no new installation.
    const editable = (lock ? (parseUvLock(lock, 'uv.lock').package ?? []) : [])
      .filter(({ source }) => source?.editable !== undefined)
      .map(({ name }) => name);
    const sources = [
      ...requirementFiles.map((path) => `${packageFilesPath}/${path}`),
      ...(requirements.length > 0 ? [`${instructionsPath}/requirements.txt`] : []),
    ];
    const directory = directoryOf(request.installation);
    const args = sources.flatMap((path) => ['--requirement', path]);
    if (args.length > 0) args.push('--directory', directory);
    if (args.length > 0 && pip) args.push('--constraint', `${instructionsPath}/pins.txt`);
    const step = {
      args: ['install', ...args],
      env: {
        MUSTER_PYTHON: `python${request.installation.packages?.python ?? 3}`,
        MUSTER_LOCK_DIRECTORY: lockFile && posix.dirname(`${packageFilesPath}/${lockFile}`),
        MUSTER_PACKAGE_COUNT: conda?.length.toString(),
      },
      secrets: indexVariables(
        ownIndexesOf(lines),
        { ...installation.env, ...secrets },
        settings.pythonIndex,
      ),
      instructions: {
        'condarc.yml': condarcOf(settings),
        'conda.lock': conda && explicitFileOf(conda, plan.channels, settings),
        'requirements.txt': requirements
          .map((line) => withAbsoluteFile(line, directory))
          .join('\n'),
        'pins.txt': pip?.join('\n'),
        'unlocked.txt': ['muster-client', ...editable, ''].join('\n'),
      },
      needsMicromamba: conda !== undefined,
      timeoutMs: packageLimits.installMsMax,
    };
    return await this.#run(request, step, installerOutputBytesMax, async (result, job) => {
      if (result.failure) throw result.failure;
      const { activation, pins, listed } = parseInstallerOutput(result.stdout, plan.variables);
      const list = installedListOf(conda ?? [], listed);
      const installed = summaryOf(list, [...plan.condaSpecs, ...lines]);
      return await save(job, { activation: { ...activation, installed }, pins, list });
    });
  }

  async #run<Result>(
    request: InstallRequest,
    step: Step,
    stdoutBytesMax: number,
    use: (result: StepResult, job: PreparingAttempt) => Promise<Result>,
  ): Promise<Result> {
    const { clock, workFiles, runJob } = this.#deps;
    const { secrets, onProgress, tree } = request;
    const spec = await this.#specOf(request, step);
    return await runJob({ ...request, spec }, async (job) => {
      await inputsHook(this.#deps).prepare?.(job, { isForSetup: true });
      for (const [name, text] of Object.entries(step.instructions)) {
        const content = text === undefined ? undefined : Readable.from([Buffer.from(text)]);
        if (content)
          await workFiles.placeStream(job.assignment, `installer/${name}`, content, 0o644);
      }
      const readLog = async () =>
        withoutSecrets(
          await this.#read(job, 'stderr', taskLimits.outputTailBytesMax),
          Object.values(secrets ?? {}),
        );
      const report = async () => {
        const line = logLinesOf(await readLog()).at(-1);
        if (line !== undefined) onProgress?.(line.trim());
        return progressIntervalMs;
      };
      await using cleanup = new AsyncDisposableStack();
      cleanup.adopt(
        repeat(clock, report, () => progressIntervalMs),
        (reporter) => reporter.stop(),
      );
      // See `Launch.packageTree`.
      const packageTree = job.isolationLevel === 'sandbox' ? undefined : tree;
      if (packageTree) workFiles.keepTrees(job, packageTree);
      const variables = step.secrets ? { ...secrets, ...step.secrets } : secrets;
      const prepared = {
        installsPackages: true,
        ...definedFields({ secrets: variables, packageTree }),
      };
      const exit = await job.runInit(spec, prepared);
      await cleanup.disposeAsync();
      const stdout = withMountPoint(await this.#read(job, 'stdout', stdoutBytesMax), packageTree);
      const log = await readLog();
      const cause = exit.reason ?? (exit.signal && `killed by ${exit.signal}`);
      const isSuccess = exit.exitCode === 0 && cause === undefined;
      const failure = isSuccess ? undefined : failureOf(request, log, cause);
      return await use({ stdout, log, failure }, job);
    });
  }

  async #specOf({ installation, network }: InstallRequest, step: Step): Promise<TaskSpec> {
    const { host, capacity } = this.#deps;
    const { inputs = [], input_directories: directories = [], env } = installation;
    const download =
      step.needsMicromamba &&
      !(await host.hasProgram('micromamba')) &&
      (await host.fetchMicromamba());
    const program = download ? [{ ...download, path: 'installer/micromamba', mode: 0o755 }] : [];
    const given = Object.entries(step.env).flatMap(([name, value]) =>
      value ? [[name, value] as const] : [],
    );
    const { cpus, memoryBytes } = capacity();
    return {
      ...network,
      name: 'package-installation',
      command: ['sh', '-c', script, 'install.sh', ...step.args],
      // Everything in the working directory becomes part of the environment.
      env: { ...env, ...Object.fromEntries(given), HOME: '/tmp' },
      inputs: [...inputs, ...program],
      ...(directories.length > 0 && { input_directories: directories }),
      limits: {
        cpus: Math.max(1, cpus),
        memory_bytes: Math.max(packageLimits.installerMemoryBytesMin, Math.floor(memoryBytes / 2)),
      },
      timeout_ms: step.timeoutMs,
    };
  }

  async #read({ directory }: PreparingAttempt, stream: 'stdout' | 'stderr', tailBytes: number) {
    const range = { offsetBytes: 0, tailBytes, ended: null };
    return String(await buffer((await this.#deps.readLog(directory, stream, range)).body));
  }
}

/** Replaces the real path of a tree, which a job without a sandbox prints, with the mount point. */
function withMountPoint(text: string, tree: string | undefined): string {
  if (tree === undefined) return text;
  const realPath = new RegExp(`(/[^/\\0\\s:=]+){1,64}?/${tree}/files`, 'g');
  return text.replace(realPath, packagesMountPoint);
}

/** Relative paths in dependency files start from the directory of the first file. */
function directoryOf({ packages }: Installation): string {
  const [first] = packages?.files ?? [];
  return first === undefined ? '/tmp' : posix.dirname(`${packageFilesPath}/${first}`);
}

/** The requirements of an environment.yml move to another file, from which `-r FILE` would be resolved. */
function withAbsoluteFile(line: string, directory: string): string {
  return line.replace(
    /^(-[rc]|--requirement|--constraint)[\s=]*(?:file:)?(?=[\w.])(?!https?:)/,
    `$1 ${directory}/`,
  );
}
