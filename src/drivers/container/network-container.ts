/**
 * The placeholder container that provides the network namespace of a project's member under Docker, like
 * the pause container of a Kubernetes pod. Docker can join only the namespace of another container.
 */
import { Readable } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { splitNetworkOptions, withResolver } from '../network/projects/model/container-network.ts';
import type { Launch } from '../ports.ts';
import { directoryLabel, readerId } from './create-arguments.ts';
import type { Engine } from './engine.ts';
import { optionArguments } from './option-arguments.ts';

/** An empty image. The container runs the host's `sleep`, so nothing has to be downloaded. */
const image = 'muster-network:empty';
const hostDirectories = ['/usr', '/bin', '/lib', '/lib64', '/nix'];
const emptyTarBytes = 1024;

/** Starts the container and resolves with the pid of its init process. */
export async function startNetworkContainer(
  engine: Engine,
  name: string,
  launch: Launch,
  address: string,
): Promise<number> {
  if ((await engine.inspect('image', image)) === null)
    await engine.request(['import', '-', image], 0, Readable.from([Buffer.alloc(emptyTarBytes)]));
  // Remove any container of this name that is left from before a reboot.
  await engine.remove(name);
  const { network } = splitNetworkOptions(withResolver(launch.container ?? {}, address));
  const mounts = hostDirectories.filter((path) => Directory.exists(path));
  try {
    await engine.request([
      ...['run', '--detach', '--name', name, '--label', `${directoryLabel}=${launch.directory}`],
      ...['--network', 'none', '--log-driver', 'none', '--user', `${readerId}:${readerId}`],
      ...mounts.flatMap((path) => ['--volume', `${path}:${path}:ro`]),
      // Docker gives this container's host name, hosts file and resolv.conf to those that join it.
      ...optionArguments({
        ...launch,
        container: { ...network, cap_drop: ['ALL'], no_new_privileges: true },
      }),
      ...[image, '/usr/bin/env', 'sleep', String(2 ** 31 - 1)],
    ]);
    const pid = (await engine.inspect('container', name))?.State.Pid;
    if (pid) return pid;
    throw new MusterError('UNAVAILABLE', 'the network container of the attempt exited');
  } catch (error) {
    await engine.remove(name).catch(() => undefined);
    throw error;
  }
}
