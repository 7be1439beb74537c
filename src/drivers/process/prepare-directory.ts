import { execFile } from 'node:child_process';
import { constants, lstatSync, readdirSync } from 'node:fs';
import { chmod, chown, lchown, lstat, mkdir, open, stat, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import { MusterError } from '../../lib/errors.ts';
import type { AttemptGroup } from '../../lib/linux/cgroups.ts';
import { attemptVariable } from '../../lib/system/process-table.ts';
import { ownAccount } from '../../lib/system/unix-accounts.ts';
import { commandOf, environmentOf } from '../images/model/documents.ts';
import { redactHostPaths } from '../images/model/redact-host-paths.ts';
import {
  copyOwnDirectories,
  isWithin,
  ownDirectory,
  placesToCopy,
} from '../images/writable-directories.ts';
import { hostsOf } from '../network/network-namespaces.ts';
import type { Launch } from '../ports.ts';
import { bubblewrapArguments } from '../sandbox/bubblewrap.ts';
import { sandboxUser } from '../sandbox/system-view.ts';
import { attemptName } from './attempt.ts';
import { type ExecHost, imagesDirectory } from './host.ts';
import {
  type LaunchRecord,
  type Rlimits,
  renderLaunchScript,
  renderLongCommand,
  sandboxFds,
  shellVariable,
  waitBeside,
} from './launch-script.ts';
import { endsOf } from './output-protocol.ts';
import { type RunnerNetwork, runnerDirectory } from './runner.ts';
import { secretFiles, secretsPlace } from './secret-files.ts';
import { volumeFiles } from './volumes.ts';

const outputFlags = constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW;

/** Looked in for programs when the task names no PATH. */
const defaultPath = '/usr/local/bin:/usr/bin:/bin';

export interface DirectorySettings {
  readonly host: ExecHost;
  readonly launch: Launch;
  /** Of its runner. */
  readonly network: RunnerNetwork;
  readonly record: LaunchRecord;
  /** The folder's path below the folder of all attempts. */
  readonly name: string;
  readonly group: AttemptGroup | undefined;
  readonly rlimits: Rlimits;
}

/**
 * Makes what the attempt and its runner write: folders for temporary files and the runner's notes, and the
 * output, unless it goes through pipes. The attempt's uid may then read in the folder by its group, but
 * neither add, replace nor remove anything there: the daemon goes by these names, with more rights than the
 * attempt has.
 *
 * @param uid undefined: it has none of its own
 */
export async function openDirectory(
  directory: string,
  uid: number | undefined,
  hasPipes: boolean,
): Promise<void> {
  const notes = join(directory, runnerDirectory);
  const outputs = hasPipes ? [] : ['stdout', 'stderr'].map((stream) => join(directory, stream));
  const made = outputs.map(async (path) => (await open(path, outputFlags, 0o600)).close());
  const temporary = join(directory, 'tmp');
  const directories = [notes, temporary];
  const makeDirectory = (path: string) => mkdir(path, { recursive: true, mode: 0o700 });
  await Promise.all([...directories.map(makeDirectory), ...made]);
  if (uid === undefined) return;
  await Promise.all([
    ...[...directories, ...outputs].map((path) => lchown(path, uid, uid)),
    giveAway(join(directory, 'work'), uid),
  ]);
  await chown(directory, 0, uid);
  // What the daemon adds belongs to the group, too.
  await chmod(directory, 0o2750);
}

/** Takes the folder back: a later attempt on the same uid must not get in. */
export async function closeDirectory(directory: string): Promise<void> {
  await chown(directory, 0, 0);
}

async function giveAway(path: string | Buffer, uid: number): Promise<void> {
  await lchown(path, uid, uid);
  // No disk is asked: the few inputs there may be were placed a moment ago. Their names need not be UTF-8.
  for (const name of readdirSync(path, { encoding: 'buffer' })) {
    const inner = Buffer.concat([Buffer.from(path), Buffer.from('/'), name]);
    if (lstatSync(inner).isDirectory()) await giveAway(inner, uid);
    else await lchown(inner, uid, uid);
  }
}

/** Writes what the runner and bwrap read. The folder must be open to the attempt's uid already. */
export async function writeStartFiles(settings: DirectorySettings): Promise<void> {
  const { host, launch, record, name, group, rlimits } = settings;
  const sandbox = record.isolationLevel >= 2 ? host.sandbox : undefined;
  const visibleDirectory = join(host.visibleDirectory, name);
  const marker = attemptName(launch.key);
  const image = await imageOf(host, launch, visibleDirectory).catch(throwRedacted);
  const work = sandbox
    ? (launch.workdir ?? image?.directory ?? '/work')
    : join(visibleDirectory, 'work');
  // Without an account, programs that ask who they are go by these.
  const account = host.uidBase === undefined && !sandbox ? ownAccount().username : sandboxUser;
  const user = image?.user.name ?? account;
  const env = {
    PATH: defaultPath,
    HOME: image?.home ?? (sandbox ? '/work' : join(visibleDirectory, 'work')),
    USER: user,
    LOGNAME: user,
    TMPDIR: sandbox ? '/tmp' : join(visibleDirectory, 'tmp'),
    ...image?.env,
    ...launch.env,
    PWD: work,
    [attemptVariable]: marker,
  };
  const command = executed(launch, image?.command);
  const script = renderLaunchScript({
    record,
    directory: visibleDirectory,
    outputs:
      record.pipes === undefined
        ? [join(visibleDirectory, 'stdout'), join(visibleDirectory, 'stderr')]
        : endsOf(join(host.visibleDirectory, record.pipes)),
    command,
    env,
    marker,
    joinFiles: group?.joinFiles ?? [],
    rlimits,
    taskset: host.programs.taskset,
    wrapper: wrappersOf(host, launch).flat(),
    ...(sandbox ? { sandbox } : {}),
  });
  const texts = new Map([['start', script]]);
  if (sandbox) {
    const options = bubblewrapArguments({
      system: sandbox.system,
      image,
      workDirectory: join(visibleDirectory, 'work'),
      temporaryDirectory: join(visibleDirectory, 'tmp'),
      groupDirectory: group?.shownDirectory,
      env,
      network: launch.network,
      resolverFile: settings.network === 'online' ? sandbox.resolverFile : undefined,
      hostsFile: launch.links && join(visibleDirectory, 'hosts'),
      newNetwork: !launch.network && settings.network === 'host',
      devices: await openDevices(settings, visibleDirectory),
      shown: shownDirectories(record),
      ...placedDirectories(settings),
      hasSizes: sandbox.hasSizes,
      memoryBytes: launch.memoryBytes,
      workdir: work,
      hiddenDirectories: sandbox.hiddenDirectories,
      seccompFd: sandboxFds.seccomp,
      statusFd: sandboxFds.status,
    });
    texts.set('sandbox-options', listOf(options));
    const longCommand = renderLongCommand(command);
    if (longCommand !== undefined) texts.set('command', longCommand);
  }
  await Promise.all([
    ...[...texts].map(([file, text]) => writeForGroup(join(launch.directory, file), text)),
    ...(launch.links ? [writeHosts(join(launch.directory, 'hosts'), launch.links)] : []),
  ]);
}

function throwRedacted(error: unknown): never {
  throw redactHostPaths(error);
}

/** As bwrap reads them. What an image says of itself must not become an option of its own. */
function listOf(options: readonly string[]): string {
  const odd = options.find((option) => option.includes('\0'));
  if (odd === undefined) return options.map((option) => `${option}\0`).join('');
  throw new MusterError('INVALID_ARGUMENT', 'a sandbox cannot be told a text with a NUL byte', {
    details: JSON.stringify(odd.slice(0, 200)),
  });
}

function executed({ command, terminal }: Launch, ofImage = command): readonly string[] {
  return terminal ? waitBeside(ofImage) : ofImage;
}

const run = promisify(execFile);

/**
 * The device files of the attempt, by where it finds them. Those of GPUs are often open to a group only, and
 * attempts are not in it: with a uid of its own one gets files of its own for the same devices.
 */
async function openDevices(
  { host, launch, record }: DirectorySettings,
  visibleDirectory: string,
): Promise<readonly (readonly [string, string])[]> {
  const { mknod } = host.programs;
  const uid = host.uidBase === undefined ? undefined : (await stat(launch.directory)).gid;
  const opened = (launch.devices ?? []).map(async (path): Promise<[string, string]> => {
    const found = await stat(path).catch(() => undefined);
    const isOpen = found === undefined || (found.mode & 0o006) === 0o006;
    if (isOpen || !found.isCharacterDevice() || !mknod || !uid || record.isolationLevel < 2)
      return [path, path];
    const name = `device-${basename(path)}`;
    const own = join(launch.directory, name);
    try {
      const { major, minor } = numbersOf(found.rdev);
      await run(mknod, ['-m', '600', own, 'c', String(major), String(minor)]);
      await lchown(own, uid, uid);
      return [join(visibleDirectory, name), path];
    } catch {
      // A container may make no devices: then it depends on the group.
      return [path, path];
    }
  });
  return Promise.all(opened);
}

/** As makedev(3) puts them together. */
function numbersOf(device: number): { readonly major: number; readonly minor: number } {
  const high = Math.floor(device / 2 ** 32);
  const low = device % 2 ** 32;
  const middle = Math.floor(low / 2 ** 8) % 2 ** 12;
  const end = low % 2 ** 8;
  return {
    major: middle + (high >>> 12) * 2 ** 12,
    minor: end + Math.floor(low / 2 ** 20) * 2 ** 8,
  };
}

/** Folders that have a place in the sandbox, to write and to read. */
function placedDirectories({ host, launch, record }: DirectorySettings) {
  const { volumes = {} } = record;
  const filesOf = (volume: string) => join(host.visibleDirectory, volumeFiles(volume));
  return {
    volumes: Object.entries(volumes).map(([place, name]) => [filesOf(name), place] as const),
    mounts: Object.entries(launch.mounts ?? {}).map(
      ([place, directory]) => [directory, place] as const,
    ),
  };
}

/** What a sandbox shows besides the system and the attempt's own folder, by where. */
function shownDirectories({ secretsFolder }: LaunchRecord): Readonly<Record<string, string>> {
  if (secretsFolder === undefined) return {};
  return { [secretsPlace]: join(secretsFolder, secretFiles.files) };
}

/** Folders that all programs look through: nothing is added there for others who run the image. */
const ofSystem = /^\/(?:bin|etc|lib\w*|opt|sbin|usr)\//;

/** Where a volume is put has to be there: the files of an image cannot be written in the sandbox. */
async function makePlace(root: string, place: string): Promise<void> {
  let path = root;
  for (const part of place.split('/').filter(Boolean)) {
    path = join(path, part);
    const found = await lstat(path).catch(() => undefined);
    const isMade = found === undefined && !ofSystem.test(place);
    if (isMade) await mkdir(path, { mode: 0o755 });
    else if (!found?.isDirectory()) {
      throw new MusterError('INVALID_ARGUMENT', `the image has no folder at ${place}`, {
        details: `${path.slice(root.length)} is ${found ? 'a file or a link' : 'not'} there`,
        suggestion: 'put the volume elsewhere',
      });
    }
  }
}

/** A new volume has what the image has there, as by Docker. */
async function fillVolume(source: string, files: string, uid: number | undefined): Promise<void> {
  if (readdirSync(files).length > 0 || readdirSync(source).length === 0) return;
  await run('cp', ['-a', `${source}/.`, files]);
  if (uid !== undefined) await giveAway(files, uid);
}

/** The root folder of its sandbox, with what its image says of the command. */
async function imageOf(host: ExecHost, launch: Launch, visibleDirectory: string) {
  const { image, directory, command, entrypoint, volumes, mounts } = launch;
  if (image === undefined) return undefined;
  const used = await host.images.use(image, directory);
  const { root, config, user, directory: begins, written } = used;
  const imageRoot = join(host.attemptsDirectory, imagesDirectory, root);
  const given = Object.keys({ ...volumes, ...mounts });
  for (const place of given) {
    // The work folder is the attempt's own.
    if (place.startsWith('/work/')) continue;
    await makePlace(imageRoot, place);
  }
  const uid = host.uidBase === undefined ? undefined : (await stat(directory)).gid;
  for (const [place, volume] of Object.entries(volumes ?? {})) {
    if (place.startsWith('/work/')) continue;
    await fillVolume(
      join(imageRoot, place),
      join(host.attemptsDirectory, volumeFiles(volume)),
      uid,
    );
  }
  const copies = join(directory, ownDirectory);
  const { copied, shown } = await copyOwnDirectories(
    imageRoot,
    placesToCopy(written, given),
    copies,
  );
  if (uid !== undefined) await giveAway(copies, uid);
  const own = copied.map(
    ([name, place]) => [join(visibleDirectory, ownDirectory, name), place] as const,
  );
  const isHome = [...copied.map(([, place]) => place), ...given].some((place) =>
    isWithin(user.home, place),
  );
  const words = commandOf(config, command, entrypoint);
  if (words.length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'the image has no command of its own', {
      suggestion: 'say what to run: muster run --image IMAGE -- COMMAND',
    });
  }
  return {
    root: join(host.visibleDirectory, imagesDirectory, root),
    user,
    own: { copied: own, shown },
    // Where images look for files of root, an attempt has its own.
    ...(isHome && { home: user.home }),
    directory: begins ?? '/work',
    command: words,
    env: environmentOf(config),
  };
}

/** Whoever it is in the sandbox looks there for names. */
async function writeHosts(path: string, links: NonNullable<Launch['links']>): Promise<void> {
  const hosts = hostsOf(links).map(([name, address]) => `${address} ${name} ${name}.local\n`);
  await writeFile(path, `127.0.0.1 localhost\n::1 localhost\n${hosts.join('')}`);
  await chmod(path, 0o644);
}

/** Readable by the attempt's group, and no one else, whatever the daemon's umask. */
async function writeForGroup(path: string, text: string): Promise<void> {
  await writeFile(path, text, { mode: 0o600 });
  await chmod(path, 0o640);
}

/**
 * Programs that execute each other and at last the command: without a sandbox, a session of its own
 * where the runner does not end everything of the uid anyway, for a leased attempt the kernel's
 * promise to end it with its runner, and the variables that the shell would not set as asked.
 */
export function wrappersOf({ uidBase, programs }: ExecHost, launch: Launch): string[][] {
  const { setsid, setpriv, env = 'env' } = programs;
  const special = Object.entries(launch.env).filter(([name]) => shellVariable.test(name));
  const wrappers: string[][] = [];
  if (launch.isolationLevel >= 2) return wrappers;
  if (uidBase === undefined && setsid) wrappers.push([setsid, '--']);
  if (launch.leased && setpriv) wrappers.push([setpriv, '--pdeathsig', 'KILL', '--']);
  if (special.length > 0) wrappers.push([env, ...special.map((entry) => entry.join('='))]);
  return wrappers;
}
