/** Creates the daemon's image cache for a driver, in this process. */
import { createSystemClock } from '../../../lib/system/clock.ts';
import { ImageCache, type ImageCacheDeps } from '../cache/image-cache.ts';
import { RegistryClient } from '../cache/registry-client.ts';
import { registryProcesses } from '../registry-process.ts';

export function imageCacheFor(
  driver: ImageCacheDeps['driver'],
  directory: string,
  options: Partial<ImageCacheDeps> = {},
): ImageCache {
  const clock = createSystemClock();
  const registries = new RegistryClient(
    registryProcesses(clock, options.plainHttpRegistries),
    clock,
  );
  return new ImageCache({ driver, directory, registries, clock, ...options });
}
