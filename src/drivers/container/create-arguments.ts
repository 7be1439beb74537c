/** Builds the `docker create` or `podman create` command line for an attempt. */
import { MusterError } from '../../lib/errors.ts';
import { commandOf } from '../images/model/documents.ts';
import { driverLimits } from '../limits.ts';
import { hostsOf } from '../network/network-namespaces.ts';
import type { Launch } from '../ports.ts';
import { terminalPlaceholder } from '../process/launch-script.ts';
import { secretFiles, secretsMountPath } from '../process/secret-files.ts';
import type { ImageConfig } from './engine.ts';

/** Label that identifies Muster's containers. Its value is the attempt directory. */
export const directoryLabel = 'muster.attempt';

interface ContainerSetup {
  readonly name: string;
  readonly engine: 'docker' | 'podman';
  /** Network for containers with outbound access. Absent: the engine's default. */
  readonly networkName?: string | undefined;
  /** Bind mounts, as host directory and path in the container. */
  readonly mounts: readonly (readonly [source: string, target: string])[];
  /** Group ids that own the devices passed to the container. */
  readonly deviceGroups: readonly number[];
  /** See `writeSecrets`. */
  readonly secretsFolder?: string;
}

/**
 * The uid and gid (`nobody`) under which a container runs if it mounts host directories. As root or
 * as one of the image's users, it could have the id of a host user and read that user's private
 * files.
 */
export const readerId = 65_534;

const variablesFile = '/run/muster-variables';

/**
 * Returns the `docker create` arguments for an attempt. They contain no secrets, because any local
 * user can read a command line and the engine stores the container's configuration. Secret
 * environment variables are instead set by a shell inside the container.
 */
export function createArguments(
  launch: Launch & { readonly image: string },
  { name, engine, networkName, mounts, deviceGroups, secretsFolder }: ContainerSetup,
  config: ImageConfig,
): string[] {
  const hasSecretVariables = Object.keys(launch.secrets ?? {}).some(
    (mountPath) => !mountPath.startsWith('/'),
  );
  const { entrypoint, command } = launch;
  const fullCommand = commandOf({ config }, command, entrypoint);
  const keepsEntrypoint = entrypoint === undefined && !hasSecretVariables && !launch.terminal;
  const initCommand = launch.terminal
    ? ['/bin/sh', ...terminalPlaceholder(fullCommand).slice(1)]
    : fullCommand;
  const [program = '', ...args] =
    hasSecretVariables && !launch.terminal ? withSecretVariables(fullCommand) : initCommand;
  const secret = (file: string, target: string) => [`${secretsFolder}/${file}`, target] as const;
  const readOnly =
    secretsFolder === undefined
      ? []
      : [secret(secretFiles.files, secretsMountPath), secret(secretFiles.variables, variablesFile)];
  const shared = Object.entries(launch.mounts ?? {}).map(
    ([mountPath, path]) => [path, mountPath] as const,
  );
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
    ...(keepsEntrypoint ? [] : ['--entrypoint', program]),
    ...workdirOf(launch, config),
    ...['--security-opt', 'no-new-privileges', '--oom-score-adj', '500'],
    // Forbid creating device files. The daemon opens files in the work directory, and merely
    // opening a device such as a watchdog has side effects.
    ...['--cap-drop', 'MKNOD'],
    // Forbid raw sockets. Other users' containers share the bridge, and forged frames could
    // intercept their traffic.
    ...['--cap-drop', 'NET_RAW'],
    // Disable core dumps only on Docker. If any `--ulimit` is given, Podman discards the limits in
    // its own configuration.
    ...(engine === 'podman' ? [] : ['--ulimit', 'core=0']),
    ...networkOf(network === 'outbound' ? networkName : network),
    ...hostsOf(launch.links ?? {}).flatMap(([host, address]) =>
      [host, `${host}.local`].flatMap((each) => ['--add-host', `${each}:${address}`]),
    ),
    // Disallow swap. Otherwise a container at its limit would thrash before it is killed.
    ...(memoryBytes === undefined
      ? []
      : ['--memory', String(memoryBytes), '--memory-swap', String(memoryBytes)]),
    ...(cpus === undefined ? [] : ['--cpus', String(cpus)]),
    ...['--pids-limit', String(pids ?? driverLimits.processesDefault)],
    ...(fileSizeBytes === undefined ? [] : ['--ulimit', `fsize=${fileSizeBytes}`]),
    // Docker requires the quotes, because an unquoted comma starts another option.
    ...(nvidia.length === 0 ? [] : ['--gpus', `"device=${nvidia.join()}"`]),
    ...(nvidia.length > 0 ? [] : devices.flatMap((path) => ['--device', path])),
    ...(launch.stdin ? ['--interactive'] : []),
    ...[launch.image, ...(keepsEntrypoint ? command : args)],
  ];
}

function networkOf(name: string | undefined): string[] {
  return name === undefined ? [] : ['--network', name];
}

function readerOf(groups: readonly number[]): string[] {
  const groupArgs = groups.flatMap((gid) => ['--group-add', String(gid)]);
  return ['--user', `${readerId}:${readerId}`, ...groupArgs];
}

function workdirOf({ workdir }: Launch, { WorkingDir: imageWorkdir }: ImageConfig): string[] {
  return workdir === undefined && imageWorkdir ? [] : ['--workdir', workdir ?? '/work'];
}

/** Wraps a command in a shell that first loads the secret environment variables. */
export function withSecretVariables(command: readonly string[]): readonly string[] {
  return ['/bin/sh', '-c', `. ${variablesFile}; exec "$@"`, 'sh', ...command];
}

/**
 * Formats a `--mount` value, which is CSV. An unquoted newline would hide the remaining fields from
 * the engine.
 */
function bindOf(source: string, target: string): string {
  const quoted = (field: string) =>
    /[",\r\n]/.test(field) ? `"${field.replaceAll('"', '""')}"` : field;
  return ['type=bind', quoted(`source=${source}`), quoted(`target=${target}`)].join();
}

/** Formats an `--env-file`, with one variable per line. */
export function environmentFile(env: Launch['env']): string {
  const lines = Object.entries(env).map(([name, value]) => {
    if (!/[\r\n]/.test(value)) return `${name}=${value}\n`;
    throw new MusterError(
      'INVALID_ARGUMENT',
      'container environment variables cannot contain newlines',
      {
        details: `${name} contains a newline`,
        suggestion: 'send the value as a file (--input), or use --isolation sandbox',
      },
    );
  });
  return lines.join('');
}
