/** Builds the executable that a clone's `muster` script runs. The launcher starts this in the background. */
import { dirname } from 'node:path';
import { writeOwnExecutable } from '../src/privileged/startup/public-program.ts';
import { cachedExecutable } from './launch/executable.js';

await writeOwnExecutable(cachedExecutable(dirname(import.meta.dirname)));
