/** Builds and submits the job of `sbatch` or `srun`. */
import { generateKeyPairSync } from 'node:crypto';
import { existsSync, readlinkSync, realpathSync } from 'node:fs';
import { hostname } from 'node:os';
import { basename, dirname, join, normalize, resolve } from 'node:path';
import {
  allocationOf,
  definedVariables,
  ignoredValues,
  isDivisible,
  isExclusive,
  withEnoughNodes,
} from '../../apps/slurm/model/allocation.ts';
import { exportedVariables } from '../../apps/slurm/model/environment.ts';
import { optionTables } from '../../apps/slurm/model/manual.ts';
import type { JobPath } from '../../apps/slurm/model/mounts.ts';
import { type Options, reviewOptions } from '../../apps/slurm/model/options.ts';
import { expandHosts, invalid } from '../../apps/slurm/model/values.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { slurmLauncher } from '../../domain/tasks/slurm-command.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { defaultAccount, loginName, usage, warnOfIgnored } from './command.ts';

export const jobVariablesHelp = `Environment variables:
  MUSTER_SLURM_WRITABLE      Further shared directories that jobs write to, separated by colons
  MUSTER_SLURM_NODE_TIMEOUT  Seconds after which a job on an unreachable node is requeued; default 300
`;

interface Job {
  readonly name: string;
  readonly script: string;
  readonly args: readonly string[];
  readonly variables: Options;
  readonly fields?: Partial<TaskSpec>;
}

/** Returns the options with more nodes if the tasks or GPUs of the job do not fit on one. */
export async function fitToCluster(cli: Cli, options: Options): Promise<Options> {
  if (!isDivisible(options)) return options;
  const workers = await cli.request('GET /slurm/nodes');
  return usage(() => withEnoughNodes(options, workers));
}

export async function submit(cli: Cli, program: 'sbatch' | 'srun', options: Options, job: Job) {
  const { array, dependency, 'open-mode': openMode, 'job-name': name = job.name } = options;
  const { partition, constraint, exclude, 'mail-type': mail = 'NONE' } = options;
  const ignored = [
    ...usage(() => reviewOptions(optionTables[program], options)),
    ...ignoredValues(options),
  ];
  const allocation = usage(() => {
    if (!/^[at]/i.test(openMode ?? 'append')) throw invalid('Invalid --open-mode specification');
    return allocationOf(options, Date.now(), cli.env['MUSTER_SLURM_NODE_TIMEOUT'] || undefined);
  });
  const directory = resolve(options['chdir'] ?? '.');
  const exported = exportedVariables(options['export'] ?? 'ALL', cli.env);
  rejectBinary({ options, args: job.args, directory, exported });
  const user = loginName(cli);
  const host = hostname();
  const env = definedVariables({
    USER: user,
    LOGNAME: user,
    ...exported,
    ...allocation.env,
    ...job.variables,
    SLURM_CLUSTER_NAME: 'muster',
    SLURM_JOB_NAME: name,
    SLURM_JOB_USER: user,
    SLURM_JOB_UID: process.getuid?.(),
    SLURM_JOB_GID: process.getgid?.(),
    SLURM_JOB_ACCOUNT: options['account'] ?? defaultAccount,
    SLURM_JOB_QOS: options['qos'],
    SLURM_JOB_DEPENDENCY: dependency,
    SLURM_OPEN_MODE: openMode?.charAt(0).toLowerCase(),
    SLURM_SUBMIT_DIR: process.cwd(),
    SLURM_SUBMIT_HOST: host,
    MUSTER_SLURM_COMMENT: options['comment'],
    MUSTER_SLURM_DIRECTORY: directory,
    MUSTER_SLURM_UMASK: process.umask(0o077).toString(8),
    MUSTER_SLURM_SCRIPT: job.script,
    MUSTER_SLURM_KEY: allocation.nodes && newStepKey(),
  });
  const python = exported['PATH']
    ?.split(':')
    .find((entry) => entry.startsWith('/') && existsSync(join(entry, 'python3')));
  const writable = cli.env['MUSTER_SLURM_WRITABLE']?.split(':') ?? [];
  const [input, ...outputs] = ['input', 'output', 'error'].map((stream) =>
    parentsOf(directory, options[stream], { x: name, u: user }),
  );
  const client = await cli.client();
  const submitted = await client.request('POST /slurm/jobs', {
    spec: {
      ...allocation,
      ...job.fields,
      ...(name !== '' && { name: name.slice(0, taskLimits.taskNameLengthMax) }),
      command: [...slurmLauncher, program, ...job.args],
      env,
    },
    paths: [
      ...jobPaths('write', [directory, ...outputs.flat(), ...writable]),
      ...jobPaths('read', [...(input ?? []), ...environmentsOf(exported)]),
      ...jobPaths('optional', [exported['HOME'], process.cwd(), python]),
    ],
    user,
    host,
    array,
    dependency,
    partition,
    constraint,
    exclude: exclude && expandHosts(exclude).join(),
    hold: 'hold' in options,
    exclusive: isExclusive(options),
    mail_type: mail,
    idempotency_key: crypto.randomUUID(),
  });
  const warnings = [...submitted.warnings];
  if (python && submitted.invisible_paths.includes(resolve(python)))
    warnings.push(`${python} is not shared, so python3 in the job is that of the node`);
  if (!submitted.is_notifying && !/^none$/i.test(mail)) ignored.push('--mail-type');
  await warnOfIgnored(cli, program, ignored);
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

/** The key with which the nodes of a job authenticate each other. See ../steps/step-server.ts. */
function newStepKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return privateKey.export({ type: 'sec1', format: 'pem' }).toString();
}

/** The path need not exist, because an earlier job may create it. */
function realPathOf(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    return join(realPathOf(dirname(path)), basename(path));
  }
}

/** Returns the target of a symbolic link, even if it does not exist yet, or else the path. */
function linkTargetOf(path: string): string {
  try {
    return realPathOf(resolve(realPathOf(dirname(path)), readlinkSync(path)));
  } catch {
    return path;
  }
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
    .map((path) => ({ path, real_path: realPathOf(path), need, exists: existsSync(path) }));
}
