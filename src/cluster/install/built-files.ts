/** The locations of the built console and documentation site. */
import { join } from 'node:path';
import { isSingleExecutable } from '../../lib/subprocess.ts';

/** The build output: `dist/console` in a clone or package, or embedded in the single executable. */
export const builtConsoleDirectory = isSingleExecutable(import.meta.url)
  ? join(import.meta.dirname, 'console')
  : join(import.meta.dirname, '../../../dist/console');

/** The built documentation site, which is next to the console. */
export const builtSiteDirectory = join(builtConsoleDirectory, '..', 'docs');

/** Holds `x64.gz` and `arm64.gz`, the etcd program for Linux. Only `npm run release` creates it. */
export const bundledEtcdDirectory = join(builtConsoleDirectory, '..', 'etcd');
/** The version of that program. Clusters that run it can change only by one minor version at a time. */
export const bundledEtcdVersion = '3.5.30';
