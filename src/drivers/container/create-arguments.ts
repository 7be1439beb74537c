import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { commandOf } from '../images/model/documents.ts';
import { hostsOf } from '../network/network-namespaces.ts';
import type { Launch } from '../ports.ts';
import { waitBeside } from '../process/launch-script.ts';
import { secretFiles, secretsPlace } from '../process/secret-files.ts';
import type { ImageConfig } from './engine.ts';

/** Marks the containers of Muster, with the folder of the attempt. */
export const directoryLabel = 'muster.attempt';

interface ContainerPlace {
  readonly name: string;
  readonly engine: 'docker' | 'podman';
  /** For containers that have a way out; absent: the engine's own. */
  readonly networkName?: string | undefined;
  /** Folders of this machine, and where the program finds them. */
  readonly mounts: readonly (readonly [source: string, target: string])[];
  /** Of the devices that it gets. */
  readonly deviceGroups: readonly number[];
  /** See `writeSecrets`. */
  readonly secretsFolder?: string;
}

/**
 * Who reads what owners of machines share: `nobody`. Root, and the users of an image, are accounts of this
 * machine, too, and could read what is private there.
 */
export const readerId = 65_534;

const variablesFile = '/run/muster-variables';

/**
 * What `docker create` is told of an attempt. Nothing secret: a command line can be read by everybody on
 * the machine, and an engine writes down what a container is told. So secret variables are set in it, by its
 * own shell.
 */
export function createArguments(
  launch: Launch & { readonly image: string },
  { name, engine, networkName, mounts, deviceGroups, secretsFolder }: ContainerPlace,
  config: ImageConfig,
): string[] {
  const isTold = Object.keys(launch.secrets ?? {}).some((place) => !place.startsWith('/'));
  const { entrypoint, command } = launch;
  const whole = commandOf({ config }, command, entrypoint);
  const isAsItIs = entrypoint === undefined && !isTold && !launch.terminal;
  const told = launch.terminal ? ['/bin/sh', ...waitBeside(whole).slice(1)] : whole;
  const [program = '', ...words] = isTold && !launch.terminal ? withVariables(whole) : told;
  const secret = (file: string, target: string) => [`${secretsFolder}/${file}`, target] as const;
  const readOnly =
    secretsFolder === undefined
      ? []
      : [secret(secretFiles.files, secretsPlace), secret(secretFiles.variables, variablesFile)];
  const shared = Object.entries(launch.mounts ?? {}).map(([place, path]) => [path, place] as const);
  const { directory, memoryBytes, cpus, pids, fileSizeBytes, network } = launch;
  const { gpus = [], devices = [] } = launch;
  const nvidia = gpus.filter((uuid) => uuid.startsWith('GPU-') || uuid.startsWith('MIG-'));
  return [
    ...['create', '--name', name, '--label', `${directoryLabel}=${directory}`],
    ...['--log-driver', 'none', '--env-file', `${directory}/environment`],
    ...['--mount', bindOf(`${directory}/work`, '/work')],
    ...mounts.flatMap(([source, target]) => ['--mount', bindOf(source, target)]),
    ...[...readOnly, ...shared].flatMap(([source, target]) => [
      '--mount',
      `${bindOf(source, target)},readonly`,
    ]),
    ...(shared.length === 0 ? [] : readerOf(deviceGroups)),
    ...(isAsItIs ? [] : ['--entrypoint', program]),
    ...workdirOf(launch, config),
    ...['--security-opt', 'no-new-privileges', '--oom-score-adj', '500'],
    // To open one is enough for some, such as a watchdog, and the daemon opens what is in the work folder.
    ...['--cap-drop', 'MKNOD'],
    // Containers of others are on the same bridge: who may forge frames there gets what is meant for them.
    ...['--cap-drop', 'NET_RAW'],
    // Podman would forget the limits that its settings name.
    ...(engine === 'podman' ? [] : ['--ulimit', 'core=0']),
    ...networkOf(network ? networkName : 'none'),
    ...hostsOf(launch.links ?? {}).flatMap(([host, address]) =>
      [host, `${host}.local`].flatMap((each) => ['--add-host', `${each}:${address}`]),
    ),
    // As much with swap as without: else it is slow before it is ended.
    ...(memoryBytes === undefined
      ? []
      : ['--memory', String(memoryBytes), '--memory-swap', String(memoryBytes)]),
    ...(cpus === undefined ? [] : ['--cpus', String(cpus)]),
    ...['--pids-limit', String(pids ?? limits.processesDefault)],
    ...(fileSizeBytes === undefined ? [] : ['--ulimit', `fsize=${fileSizeBytes}`]),
    // The quotes are Docker's: a comma would begin another option.
    ...(nvidia.length === 0 ? [] : ['--gpus', `"device=${nvidia.join()}"`]),
    ...(nvidia.length > 0 ? [] : devices.flatMap((path) => ['--device', path])),
    ...(launch.stdin ? ['--interactive'] : []),
    ...[launch.image, ...(isAsItIs ? command : words)],
  ];
}

function networkOf(name: string | undefined): string[] {
  return name === undefined ? [] : ['--network', name];
}

function readerOf(groups: readonly number[]): string[] {
  const more = groups.flatMap((gid) => ['--group-add', String(gid)]);
  return ['--user', `${readerId}:${readerId}`, ...more];
}

function workdirOf({ workdir }: Launch, { WorkingDir: own }: ImageConfig): string[] {
  return workdir === undefined && own ? [] : ['--workdir', workdir ?? '/work'];
}

/** A command that finds its secret variables. */
export function withVariables(command: readonly string[]): readonly string[] {
  return ['/bin/sh', '-c', `. ${variablesFile}; exec "$@"`, 'sh', ...command];
}

/** In the CSV that engines read there. A line end would hide from them what follows. */
function bindOf(source: string, target: string): string {
  const quoted = (field: string) =>
    /[",\r\n]/.test(field) ? `"${field.replaceAll('"', '""')}"` : field;
  return ['type=bind', quoted(`source=${source}`), quoted(`target=${target}`)].join();
}

/** The environment as engines read it from a file, a line each. */
export function environmentFile(env: Launch['env']): string {
  const lines = Object.entries(env).map(([name, value]) => {
    if (!/[\r\n]/.test(value)) return `${name}=${value}\n`;
    throw new MusterError('INVALID_ARGUMENT', 'a variable of a container has one line', {
      details: `${name} has several`,
      suggestion: 'send it as a file (--input), or run it with --isolation sandbox',
    });
  });
  return lines.join('');
}
