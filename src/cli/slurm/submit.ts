/** Builds and submits the job of `sbatch` or `srun`. */
import { existsSync, readlinkSync, realpathSync } from 'node:fs';
import { hostname } from 'node:os';
import { dirname, join, normalize, resolve } from 'node:path';
import { slurmLimits } from '../../apps/slurm/limits.ts';
import {
  allocationOf,
  definedVariables,
  exportedVariables,
} from '../../apps/slurm/model/allocation.ts';
import type { JobPath } from '../../apps/slurm/model/mounts.ts';
import type { Options } from '../../apps/slurm/model/options.ts';
import {
  commandsOf,
  isShellScript,
  lockPathsIn,
  pathsIn,
} from '../../apps/slurm/model/script-paths.ts';
import { invalid } from '../../apps/slurm/model/values.ts';
import { quoteWord } from '../../core/tasks/arrays/model/placeholders.ts';
import { isInside } from '../../domain/nodes/shares.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { defaultAccount, loginName, usage } from './command.ts';
import { hintedDirectories, softwareDirectories, sourcesOf } from './implied-paths.ts';
import jobScript from './job.sh' with { type: 'text' };
import { linkTargetOf, namedPaths, realPathOf } from './named-paths.ts';
import redirectScript from './redirect.sh' with { type: 'text' };
import signalScript from './signal.sh' with { type: 'text' };
import srunScript from './srun.sh' with { type: 'text' };

export const jobOptions = `job-name/J= chdir/D= input/i= output/o= error/e= open-mode= export= time/t= begin/b= signal=
  dependency/d= nodes/N= ntasks/n= ntasks-per-node= cpus-per-task/c= cpus-per-gpu= mem= mem-per-cpu= mem-per-gpu= tmp=
  gres= gpus/G= gpus-per-node= gpus-per-task= exclusive partition/p= constraint/C= nodelist/w= exclude/x=
  account/A= comment= wckey= quiet/Q`;

export const jobVariablesHelp = `Environment variables (separate paths by colons):

  MUSTER_SLURM_PATHS         Shared directories that the job reads, but that its script does not name
  MUSTER_SLURM_IGNORE        Paths that the job does not need, and that must not cause a rejection
  MUSTER_SLURM_NODE_TIMEOUT  Seconds after which a job on an unreachable node is requeued; default 300
`;

interface Job {
  readonly name: string;
  readonly script: string;
  readonly args: readonly string[];
  readonly variables: Options;
  readonly fields?: Partial<TaskSpec>;
}

/** Every job stores the scripts, so they are sent without comments and indentation. */
const compact = (script: string) => script.replace(/^\s*(#.*\n)?/gm, '');

export async function submit(cli: Cli, program: string, options: Options, job: Job) {
  const { array, dependency, 'open-mode': openMode, 'job-name': name = job.name } = options;
  const allocation = usage(() => {
    if (!/^(append|truncate)$/.test(openMode ?? 'append'))
      throw invalid('Invalid --open-mode specification');
    return allocationOf(options, Date.now(), cli.env['MUSTER_SLURM_NODE_TIMEOUT'] || undefined);
  });
  const directory = resolve(options['chdir'] ?? '.');
  const exported = exportedVariables(options['export'] ?? 'ALL', cli.env);
  rejectBinary({ options, args: job.args, directory, exported });
  const [user, host] = [loginName(cli), hostname()];
  const env = definedVariables({
    ...exported,
    ...allocation.env,
    ...job.variables,
    SLURM_CLUSTER_NAME: 'muster',
    SLURM_JOB_NAME: name,
    SLURM_JOB_USER: user,
    SLURM_JOB_UID: process.getuid?.(),
    SLURM_JOB_GID: process.getgid?.(),
    SLURM_JOB_ACCOUNT: options['account'] ?? defaultAccount,
    SLURM_JOB_DEPENDENCY: dependency,
    SLURM_OPEN_MODE: openMode?.charAt(0),
    SLURM_SUBMIT_DIR: process.cwd(),
    SLURM_SUBMIT_HOST: host,
    MUSTER_SLURM_COMMENT: options['comment'],
    MUSTER_SLURM_DIRECTORY: directory,
    MUSTER_SLURM_UMASK: process.umask(0o077).toString(8),
    MUSTER_SLURM_SCRIPT: job.script,
    MUSTER_SLURM_JOB: compact(jobScript),
    MUSTER_SLURM_REDIRECT: compact(redirectScript),
    MUSTER_SLURM_SIGNAL: compact(signalScript),
    MUSTER_SLURM_SRUN: compact(srunScript),
  });
  const python = exported['PATH']
    ?.split(':')
    .find((entry) => entry.startsWith('/') && existsSync(join(entry, 'python3')));
  const commands = commandsOf(job.script);
  rejectModules(commands, cli.env);
  const ignored = cli.env['MUSTER_SLURM_IGNORE']?.split(':').filter(Boolean) ?? [];
  const isWanted = ({ path }: { readonly path: string }) =>
    !ignored.some((one) => isInside(path, resolve(one)));
  const words = [
    ...pathsIn(commands, exported),
    ...job.args.map((arg) => arg.replace(/^[\w.-]+=/, '')),
  ];
  const commandLines = commands.replaceAll('"$@"', () => job.args.map(quoteWord).join(' '));
  const software = softwareDirectories(commandLines, directory, exported).filter(isWanted);
  const sources = `${isShellScript(job.script) ? '' : job.script}\n${sourcesOf(words, directory)}`;
  const hints = hintedDirectories(sources, directory, exported).filter(isWanted);
  const locks = [
    ...lockPathsIn(commandLines, exported),
    ...(/\bflock\b/.test(sources) ? [null] : []),
  ]
    .map((path) => (path === null ? null : realPathOf(resolve(directory, path))))
    .filter((path) => isWanted({ path: path ?? directory }))
    .slice(0, slurmLimits.slurmPathsMax);
  const [input, ...outputs] = ['input', 'output', 'error'].map((stream) =>
    parentsOf(directory, options[stream], { x: name, u: user }),
  );
  const client = await cli.client();
  const submitted = await client.request('POST /slurm/jobs', {
    spec: {
      ...allocation,
      ...job.fields,
      name: name.slice(0, taskLimits.taskNameLengthMax),
      command: ['/bin/sh', '-c', 'eval "$MUSTER_SLURM_JOB"', program, ...job.args],
      isolation: 'sandbox',
      env,
    },
    paths: [
      ...jobPaths('write', [directory, ...outputs.flat()]),
      ...jobPaths('read', [
        ...(input ?? []),
        ...environmentsOf(exported),
        ...(cli.env['MUSTER_SLURM_PATHS']?.split(':') ?? []),
      ]),
      ...jobPaths('optional', [exported['HOME'], process.cwd(), python]),
      ...namedPaths({ commands, words, directory }).filter(isWanted),
      ...software.flatMap(({ path, variable }) =>
        jobPaths('software', [path]).map((one) => ({ ...one, variable })),
      ),
      ...jobPaths(
        'hint',
        hints.map(({ path }) => path),
      ),
    ].slice(0, slurmLimits.slurmPathsMax),
    ...{ user, host, array, dependency, exclusive: 'exclusive' in options },
    ...(locks.length > 0 && { locks }),
    idempotency_key: crypto.randomUUID(),
  });
  const warnings = [...submitted.warnings];
  if (python && submitted.invisible_paths.includes(resolve(python)))
    warnings.push(`${python} is not shared, so python3 in the job is that of the node`);
  const lost = hints.find(
    ({ path, referrer }) => referrer && submitted.invisible_paths.includes(path),
  );
  if (lost)
    warnings.push(
      `the job cannot see ${lost.path}, to which ${lost.referrer} refers; list it in MUSTER_SLURM_PATHS or MUSTER_SLURM_IGNORE`,
    );
  if (/(^|[;&|(`]|\bthen|\bdo)[ \t]*(sbatch|scancel|scontrol requeue) /m.test(commands))
    warnings.push('the script submits or changes jobs, which fails inside a job; use --dependency');
  for (const warning of warnings) await cli.note(`${program}: warning: ${printable(warning)}`);
  return submitted;
}

/** The runtime has already replaced the bytes that are not UTF-8, so the job would get other values. */
function rejectBinary(job: {
  readonly options: Options;
  readonly args: readonly string[];
  readonly directory: string;
  readonly exported: Options;
}): void {
  const isBinary = (text: string | undefined) => text?.includes('\uFFFD');
  const word = [...job.args, ...Object.values(job.options), job.directory].find(isBinary);
  if (word)
    throw invalid(
      `"${word.slice(0, 200)}" is not valid UTF-8`,
      'rename the file, or pass the value in a file',
    );
  const variable = Object.keys(job.exported).find((name) => isBinary(job.exported[name]));
  if (variable)
    throw invalid(
      `the variable ${variable} is not valid UTF-8`,
      'unset it, or select other variables with --export',
    );
}

/** Slurm exports the shell function. Without it, the script would continue with other software. */
function rejectModules(commands: string, env: Options): void {
  const isDefined = /\/init\/(ba|z|k)?sh\b/.test(commands);
  if (env['MODULESHOME'] && !isDefined && /^[ \t]*(module (load|add)|ml) /m.test(commands))
    throw invalid(
      'the script loads a module, but a job has no module command',
      'remove the line, load the module before you submit, and list its directory in MUSTER_SLURM_PATHS',
    );
}

/** Returns the directory of a file name pattern up to its first unknown placeholder, and that of its link. */
function parentsOf(
  directory: string,
  pattern: string | undefined,
  known: Options,
): readonly string[] {
  if (pattern === undefined) return [];
  const name = pattern.includes('\\')
    ? pattern.replaceAll('\\', '')
    : pattern.replace(/%\d*(.)/g, (text, letter: string) => known[letter] ?? text);
  const file = resolve(directory, normalize(name).replace(/%.*/s, '%'));
  const isDevice = (path: string) => /^\/dev\/(null|stdout|stderr)$/.test(path);
  if (isDevice(file)) return [];
  return [file, linkTargetOf(file)].filter((path) => !isDevice(path)).map((path) => dirname(path));
}

/** Returns the active environments, and the installation to which a virtual environment links. */
function environmentsOf({ VIRTUAL_ENV: virtual, CONDA_PREFIX: conda }: Options) {
  if (!virtual) return [conda];
  const bin = resolve(virtual, 'bin');
  const interpreters = ['python', 'python3'].flatMap((name) => {
    try {
      return [resolve(bin, readlinkSync(join(bin, name))), realpathSync(join(bin, name))];
    } catch {
      // The environment has its own copy.
      return [];
    }
  });
  return [conda, virtual, ...interpreters.map((path) => dirname(dirname(path)))];
}

/** A job takes these from its node. job.sh checks that an environment in them exists. */
const installedSoftware = /^\/(usr|bin|nix|gnu|run\/current-system|)(\/|$)/;

function jobPaths(
  need: JobPath['need'],
  paths: readonly (string | undefined)[],
): readonly JobPath[] {
  return [...new Set(paths.flatMap((path) => (path ? resolve(path) : [])))]
    .filter((path) => need === 'write' || !installedSoftware.test(path))
    .map((path) => ({ path, real_path: realPathOf(path), need }));
}
