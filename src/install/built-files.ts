/** The locations of the built console and documentation site. */
import { join } from 'node:path';
import { isSingleExecutable } from '../lib/subprocess.ts';

/** The build output: `dist/console` in a clone or package, or embedded in the single executable. */
export const builtConsoleDirectory = isSingleExecutable(import.meta.url)
  ? join(import.meta.dirname, 'console')
  : join(import.meta.dirname, '..', '..', 'dist', 'console');

/** The built documentation site, which is next to the console. */
export const builtSiteDirectory = join(builtConsoleDirectory, '..', 'docs');
