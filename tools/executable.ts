/** Builds the executable that a clone's `muster` script runs. The launcher starts this in the background. */
import { readdirSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { writeOwnExecutable } from '../src/privileged/startup/public-program.ts';
import { cachedExecutable } from './launch/executable.js';

const path = cachedExecutable(dirname(import.meta.dirname));
// An interrupted build leaves several hundred megabytes.
for (const name of readdirSync(dirname(path)))
  if (name.startsWith('.build-'))
    rmSync(join(dirname(path), name), { recursive: true, force: true });
await writeOwnExecutable(path);
