/** Creates an engine's container for an attempt. */

import { createHash, randomUUID } from 'node:crypto';
import { basename, dirname } from 'node:path';
import { imageCheckOf } from '../../../domain/runtimes/image-check.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { statDevice } from '../../exec-driver/launch/prepare-directory.ts';
import { removeSecrets, writeSecrets } from '../../exec-driver/launch/secret-files.ts';
import { parseAccounts, resolveUser } from '../../images/model/accounts.ts';
import { checkDeclaredVolumes } from '../../images/model/declared-volumes.ts';
import { isForMachine, stopSignalOf } from '../../images/model/documents.ts';
import { throwImageNotFound } from '../../images/model/image-errors.ts';
import { workdirToKeep } from '../../images/workdir-files.ts';
import { prepareBindMounts, seedVolumes, writesToHost } from '../../mounts/bind-mounts.ts';
import { stagesDirectory } from '../../mounts/model.ts';
import { setuidProfile } from '../../mounts/setuid-profile.ts';
import { prepareToolbox } from '../../mounts/toolbox.ts';
import type { Launch } from '../../ports.ts';
import type { VolumeDirectories } from '../../volumes/volumes.ts';
import { adoptVolume } from '../runc/container-mounts.ts';
import type { ContainerRecord } from './container-record.ts';
import {
  caFile,
  createArguments,
  directoryLabel,
  profileFile,
  readerId,
} from './create-arguments.ts';
import type { Engine } from './engine.ts';
import type { EngineHost } from './engine-host.ts';
import { continueContainer } from './kept-container.ts';
import { labelMounts } from './selinux.ts';
import { restoreWorkdirChanges } from './workdir-changes.ts';

/** An engine's containers can use any id. Higher ones belong to sandboxes, or mark an adopted volume. */
const engineIdMax = 1_999_999_998;

/** In the name of a container that outlives its attempt, before a random suffix. */
export const keptInfix = '-kept-';

export class ContainerCreator {
  readonly #host: EngineHost;
  readonly #volumes: VolumeDirectories;
  /** False once the engine has failed to find a staged mount, because it has its own mount namespace. */
  #seesStage = true;

  constructor(host: EngineHost, volumes: VolumeDirectories) {
    this.#host = host;
    this.#volumes = volumes;
  }

  /**
   * Creates the container with its volumes and secrets. Cleans up on failure.
   * @param variables See `Engine.addVariables`.
   */
  async create(
    engine: Engine,
    launch: Launch & { readonly image: string },
    variables: Launch['env'],
  ): Promise<
    Pick<
      ContainerRecord,
      | 'name'
      | 'layer'
      | 'secretsDirectory'
      | 'volumes'
      | 'writable'
      | 'stopSignal'
      | 'imageCheck'
      | 'madeFor'
      | 'workdir'
      | 'hasFixedUser'
    >
  > {
    const { directory, image, secrets, containerId, volumes = {} } = launch;
    const inspected = (await engine.inspect('image', image)) ?? throwImageNotFound(image);
    const { Architecture: architecture, Config: config } = inspected;
    checkDeclaredVolumes(launch, Object.keys(config.Volumes ?? {}), true);
    let workdir = workdirToKeep(launch, config.WorkingDir);
    const imageCheck = imageCheckOf(
      (await engine.storedConfig(inspected.Id)) ?? {
        Healthcheck: inspected.Healthcheck,
        ...config,
      },
    );
    const name = nameOf(directory) + (containerId ? keptInfix + randomUUID().slice(0, 8) : '');
    const directories = this.#volumes;
    const user = basename(directory);
    const caches = await directories.caches.claim(launch, user);
    const volumeNames = [...Object.values(volumes), ...Object.values(caches)];
    using _ = await directories.lock(volumeNames);
    try {
      await directories.open(volumeNames, user, undefined);
    } catch (error) {
      await directories.close(volumeNames, directory);
      throw error;
    }
    const secretsDirectory = secrets && (await writeSecrets(launch, 'image', undefined));
    let writable: readonly string[];
    let hasFixedUser = false;
    let kept: { readonly layer: string; readonly image: string } | undefined;
    try {
      const layer = containerId && (await directories.layers.claim(containerId, user));
      if (layer) kept = { layer, image: await continueContainer(engine, layer, name, image) };
      const mounter = { kind: 'engine', seesStage: this.#seesStage } as const;
      const toFill = await seedVolumes(directories, launch, mounter);
      for (const [path, staging] of Object.entries(toFill))
        await copyFromImage(engine, image, path, staging);
      // Create the cache mount points now. If the engine created them, they would have an owner
      // whose files this process's user cannot delete.
      using attempt = Directory.open(directory);
      for (const path of Object.keys(caches)) await attempt.makeDirectory(path.slice(1), 0o777);
      // Images run as different users, so cache files must be accessible to all of them.
      for (const cache of Object.values(caches)) await directories.makeWorldWritable(cache);
      if (launch.cluster) await attempt.writeFile(caFile, launch.cluster.caPem, 0o644);
      const withCaches = { ...launch, volumes: { ...volumes, ...caches } };
      const create = async (seesStage: boolean) => {
        const mounts = await prepareBindMounts(directories, withCaches, { ...mounter, seesStage });
        for (const volume of mounts.exposesPrivateFiles ? volumeNames : [])
          await directories.giveToContainerUser(volume, readerId);
        if (writesToHost(launch))
          await attempt.writeFile(profileFile, JSON.stringify(setuidProfile()), 0o600);
        const hasToolbox = await prepareToolbox(launch, mounts.binds);
        const { hasSelinux, cpusWithoutQuota } = this.#host.kernel;
        if (hasSelinux)
          await labelMounts(
            launch,
            volumeNames.map((it) => directories.filesOf(it)),
            secretsDirectory,
          );
        const place = {
          name,
          cpusWithoutQuota,
          shimOptions: this.#host.shimOptions(launch),
          engine: engine.program,
          networkName:
            launch.network === 'outbound' && !launch.joinedNetwork
              ? await this.#host.isolatedNetwork(engine)
              : undefined,
          mounts,
          kept,
          hasToolbox,
          deviceGroups: groupsOf(launch.devices),
          ...(secretsDirectory !== undefined && { secretsDirectory }),
        };
        await engine.request(createArguments(launch, place, config)).catch(throwNotCreated);
        await engine.addVariables(name, variables);
        hasFixedUser = mounts.exposesPrivateFiles;
        return mounts.writable;
      };
      writable = await create(mounter.seesStage).catch((error: unknown) => {
        if (!toMusterError(error).details?.includes(`does not exist: ${stagesDirectory}/`))
          throw error;
        this.#seesStage = false;
        return create(false);
      });
      const findUser = () => userOf(engine, name, launch.container?.user ?? config.User ?? '');
      try {
        for (const volume of Object.values(volumes).filter((it) => !directories.isShared(it)))
          await adoptVolume(directories, volume, findUser, engineIdMax);
        workdir ??= await restoreWorkdirChanges(engine, name, launch, config.WorkingDir, findUser);
      } catch (error) {
        await engine.remove(name);
        throw error;
      }
    } catch (error) {
      await directories.close(volumeNames, directory);
      await removeSecrets(secretsDirectory);
      throw error;
    }
    return {
      name,
      ...(kept && { layer: kept.layer }),
      volumes: volumeNames,
      writable,
      hasFixedUser,
      stopSignal: stopSignalOf(launch.container?.stop_signal ?? config.StopSignal),
      imageCheck,
      ...(workdir && { workdir }),
      ...(!isForMachine({ architecture }, process.arch) && { madeFor: architecture }),
      ...(secretsDirectory !== undefined && { secretsDirectory }),
    };
  }
}

/** Replaces the staging directory with a copy of the image's entry at `path`, if it has one. */
async function copyFromImage(
  engine: Engine,
  image: string,
  path: string,
  staging: string,
): Promise<void> {
  const label = `${directoryLabel}=${staging}/-`;
  const container = await engine.request(['create', '--label', label, image, '-']);
  using volume = Directory.open(dirname(staging));
  try {
    await volume.removeTreeSafely(basename(staging));
    await engine.request(['cp', '--archive', `${container}:${path}`, staging]);
  } catch {
    // The image has nothing at this path.
    await volume.removeTreeSafely(basename(staging));
  } finally {
    await engine.remove(container);
  }
}

/** Resolves a user with the account files of a container that has not started. */
async function userOf(engine: Engine, name: string, user: string) {
  // The engine writes a tar archive, in which zeros surround the file.
  const read = async (path: string) =>
    (await engine.request(['cp', `${name}:${path}`, '-']).catch(() => '')).replace(/\0+/g, '\n');
  return resolveUser(parseAccounts(await read('/etc/passwd'), await read('/etc/group')), user);
}

/** Returns the non-root groups that own these devices. */
function groupsOf(devices: readonly string[] = []): readonly number[] {
  return [...new Set(devices.map((path) => statDevice(path)?.gid ?? 0))].filter((gid) => gid !== 0);
}

/**
 * Returns the container name for an attempt directory. The name includes a hash of the full path,
 * because two nodes on one machine may run the same task one after the other.
 */
export function nameOf(directory: string): string {
  const place = createHash('sha256').update(directory).digest('hex').slice(0, 8);
  return `muster-${basename(directory)}-${place}`;
}

/** An engine that rejects a container's settings will do so again, so the task should try another node. */
function throwNotCreated(error: unknown): never {
  const { code, message, details } = toMusterError(error);
  throw new MusterError(code, message, { details, reason: { code: 'not_started' }, cause: error });
}
