/** Turns the launch of a microVM into the command and the mounts of a sandbox that runs QEMU. */

import { join } from 'node:path';
import { type ImageCheck, imageCheckOf } from '../../../domain/runtimes/image-check.ts';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { microvmContainerSettings } from '../../../domain/runtimes/microvm.ts';
import { MusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { attemptVariable } from '../../../lib/system/process-table.ts';
import { attemptName } from '../../exec-driver/attempt.ts';
import { secretFiles } from '../../exec-driver/launch/secret-files.ts';
import type { ContainerImage } from '../../images/image-store.ts';
import { resolveUser } from '../../images/model/accounts.ts';
import { checkDeclaredVolumes } from '../../images/model/declared-volumes.ts';
import {
  commandOf,
  environmentOf,
  signalNumber,
  stopSignalOf,
} from '../../images/model/documents.ts';
import { workdirToKeep } from '../../images/workdir-files.ts';
import { type BindMount, prepareBindMounts, seedVolumes } from '../../mounts/bind-mounts.ts';
import type { Launch } from '../../ports.ts';
import { isCache } from '../../volumes/volumes.ts';
import { sandboxUid } from '../bubblewrap/system-view.ts';
import { assertContainerOptions } from '../engine/launch-options.ts';
import type { Place } from '../runtime.ts';
import chunksScript from './chunks.sh' with { type: 'text' };
import { type Guest, renderLauncherSettings, renderTaskSettings } from './guest-settings.ts';
import launcherScript from './launcher.sh' with { type: 'text' };
import pipesScript from './pipes.sh' with { type: 'text' };
import { resultFile } from './result.ts';
import sessionScript from './session.sh' with { type: 'text' };
import slotsScript from './slots.sh' with { type: 'text' };

export interface PreparedMicrovm {
  /** What the sandbox runs. It has none of the task's variables, which could change QEMU's behaviour. */
  readonly launch: Launch;
  /** QEMU's ids in the sandbox. The guest sees them as the owner of /work and of volumes. */
  readonly user: { readonly uid: number; readonly gid: number };
  readonly binds: readonly BindMount[];
  readonly writable: readonly string[];
  readonly imageCheck: ImageCheck | null;
}

const defaultPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** An image without files or settings, for a test boot. */
const noImage = { config: {}, accounts: { users: [], groups: [] }, root: undefined };

/** @param image Undefined for a test boot, which runs no command. */
export async function prepareMicrovm(
  machine: Pick<Guest, 'qemu' | 'busybox' | 'usesKvm'> & { readonly bootDirectory: string },
  { volumes, runner, uid, spareGroups, secretsDirectory }: Place,
  launch: Launch,
  image: ContainerImage | undefined,
): Promise<PreparedMicrovm> {
  assertSupported(launch);
  const { config, accounts, root } = image ?? noImage;
  const settings = image?.config.config ?? {};
  checkDeclaredVolumes(launch, Object.keys(settings.Volumes ?? {}));
  const command = commandOf(config, launch.command, launch.entrypoint);
  if (image && command.length === 0) {
    throw new MusterError('INVALID_ARGUMENT', 'the image has no default command', {
      suggestion: 'specify a command: muster run --image IMAGE -- COMMAND',
    });
  }
  const keepsWorkdir = workdirToKeep(launch, settings.WorkingDir) !== undefined;
  const user = resolveUser(accounts, launch.container?.user ?? settings.User ?? '');
  const mounter = { kind: 'sandbox', uid, groups: spareGroups, pid: runner.pid } as const;
  await seedVolumes(volumes, launch, mounter);
  const { binds, writable } = await prepareBindMounts(volumes, launch, mounter);
  const workdir = launch.workdir ?? (settings.WorkingDir || '/work');
  const hostName = launch.container?.hostname ?? launch.key.taskId.slice(0, 12);
  const guest: Guest = {
    ...machine,
    launch,
    memoryBytes: launch.memoryBytes ?? driverLimits.microvmMemoryBytesDefault,
    hostName,
    user,
    command: image ? command : [],
    env: {
      PATH: defaultPath,
      HOME: user.home,
      HOSTNAME: hostName,
      ...environmentOf(config),
      ...launch.env,
      PWD: workdir,
      [attemptVariable]: attemptName(launch.key),
    },
    workdir,
    keepsWorkdir,
    stopSignal: signalNumber(stopSignalOf(launch.container?.stop_signal ?? settings.StopSignal)),
    mounts: binds.map((each) => ({ ...each, takesImageFiles: takesImageFiles(launch, each) })),
  };
  await writeFiles(guest, uid);
  const own = (path: string) => join(launch.directory, path);
  const secrets = (name: string, target: string) =>
    secretsDirectory === undefined ? [] : [bind(join(secretsDirectory, name), target)];
  return {
    launch: {
      ...launch,
      command: [machine.busybox, 'sh', '/vm/scripts/launcher.sh'],
      env: { HOME: '/' },
      workdir: '/',
      terminal: false,
      devices: machine.usesKvm ? ['/dev/kvm'] : [],
    },
    // A sandbox never runs as uid 0. The guest's root user can access the files of any owner.
    user: user.uid === 0 ? { uid: sandboxUid, gid: sandboxUid } : user,
    binds: [
      bind(machine.bootDirectory, '/vm/boot'),
      bind(root ?? own('microvm/sessions'), '/vm/image'),
      bind(own('microvm'), '/vm/scripts'),
      bind(own('microvm/sessions'), '/vm/sessions', false),
      // The guest can reach only /vm/share and /vm/image.
      bind(own('microvm/sessions'), '/vm/share/sessions'),
      bind(own('microvm/task'), '/vm/share/task'),
      bind(own('work'), '/vm/share/work', false),
      ...secrets(secretFiles.variables, '/vm/share/secret-variables'),
      ...secrets(secretFiles.files, '/vm/share/secrets'),
      ...binds.map((each, index) => ({ ...each, target: `/vm/share/mounts/${index}` })),
    ],
    writable,
    imageCheck: imageCheckOf(settings),
  };
}

/**
 * Throws for settings that a microVM cannot apply. The controller normally rejects them earlier, with a
 * better message.
 */
function assertSupported(launch: Launch): void {
  const { container = {}, privileged, project, network, devices = [] } = launch;
  const unsupported = [
    ...Object.keys(container).filter((name) => !microvmContainerSettings.includes(name)),
    ...(privileged ? ['privileges'] : []),
    ...(project ? ['a project network'] : []),
    // QEMU forwards the guest's connections to its router to loopback, and listens on the task's ports.
    ...(network === 'host' ? ['the host network'] : []),
    ...devices,
  ];
  if (unsupported.length > 0)
    throw new MusterError('INVALID_ARGUMENT', `a microVM cannot have ${unsupported.join(', ')}`);
  assertContainerOptions(launch);
}

function takesImageFiles(launch: Launch, { kind, target, isReadOnly }: BindMount): boolean {
  const { noCopy, subpath } = launch.mountOptions?.[target] ?? {};
  const isWholeVolume = kind === 'volume' && !isReadOnly && subpath === undefined;
  return isWholeVolume && !noCopy && !isCache(launch.volumes?.[target] ?? '');
}

function bind(source: string, target: string, isReadOnly = true): BindMount {
  return { source, target, isReadOnly, isFile: false, kind: 'share' };
}

/** Only this process and the attempt's uid can enter the attempt directory. */
async function writeFiles(guest: Guest, uid: number | undefined): Promise<void> {
  using attempt = Directory.open(guest.launch.directory);
  await attempt.remove(resultFile);
  await attempt.makeDirectory('microvm/sessions', 0o755);
  await attempt.chmod('microvm', 0o755);
  if (uid !== undefined) await attempt.chown('microvm/sessions', uid, uid);
  const files = {
    'launcher.sh': launcherScript,
    'chunks.sh': chunksScript,
    'pipes.sh': pipesScript,
    'slots.sh': slotsScript,
    'session.sh': sessionScript,
    settings: renderLauncherSettings(guest),
    task: renderTaskSettings(guest),
  };
  for (const [name, text] of Object.entries(files))
    await attempt.writeFile(`microvm/${name}`, text, 0o644);
}
