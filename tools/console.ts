/** Builds only the web console, into dist/console. The launcher runs this in a clone. */
import { join } from 'node:path';
import { buildConsole } from './console/build-console.ts';

await buildConsole(join(import.meta.dirname, '..', 'dist', 'console'));
