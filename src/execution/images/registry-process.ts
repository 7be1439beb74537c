/** Starts the unprivileged processes through which the daemon accesses registries. */
import { parseImageName } from '../../domain/runtimes/image-reference.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { Slots } from '../../lib/slots.ts';
import { startUnprivileged } from '../../lib/system/confined-process.ts';
import type { StartRegistryProcess } from '../ports.ts';
import type { registrySetup } from './protocol.ts';
import { loginOf } from './registry-login.ts';

const slots = new Slots(driverLimits.concurrentRepositoriesMax);

/**
 * The machine's login goes directly to the new process, so the daemon of a root node never sees it.
 * @param plainHttpRegistries The setting `worker.insecure_registries`.
 */
export function registryProcesses(
  clock: Clock,
  plainHttpRegistries: readonly string[] = [],
): StartRegistryProcess {
  return async ({ name, login: given }, socket, abort) => {
    const reference = parseImageName(name);
    if (!reference) throw new MusterError('INVALID_ARGUMENT', `invalid image name: ${name}`);
    const own = given === undefined ? await loginOf(reference) : {};
    const helper = startUnprivileged<typeof registrySetup>('__registry', await slots.take(abort), {
      name: 'the process that downloads the image',
      memoryBytesMax: driverLimits.imageProcessBytesMax,
      clock,
      socket,
    });
    const isPlainHttp = plainHttpRegistries.includes(reference.registry);
    const served = helper.call('serve', {
      name,
      isPlainHttp,
      ...own,
      ...(typeof given === 'string' && { login: given }),
    });
    void succeeds(served).then(() => helper.kill());
  };
}
