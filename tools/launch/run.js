/**
 * `node tools/launch/run.js FILE [ARGUMENTS]`: runs a development tool on the same Bun as Muster.
 */
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { ensureInstalled } from './install.js';
import { findRuntime } from './runtime.js';
import { waitFor } from './wait-for.js';

const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
await ensureInstalled(root, { dev: true });
const runtime = findRuntime(root);
if (runtime === undefined) {
  console.error('Bun is not installed for this platform: run npm ci --include=optional');
  process.exitCode = 3;
} else await waitFor(runtime, process.argv.slice(2));
