/** Runs the driver conformance tests against the exec driver. */

import { after, describe } from 'node:test';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import { callTests, commandTests, stdinTests } from './driver-basics.ts';
import { enterTests } from './driver-enter.ts';
import { execDriver } from './driver-exec.ts';
import {
  defaultLimitTests,
  forgeryTests,
  ownUidTests,
  sandboxTests,
  symlinkAttackTests,
} from './driver-hostile.ts';
import { leaseTests } from './driver-leases.ts';
import { limitTests } from './driver-limits.ts';
import { outputTests } from './driver-output.ts';
import { pauseTests } from './driver-pauses.ts';
import { processTests } from './driver-processes.ts';
import { adoptionTests, restartTests } from './driver-restart.ts';
import { sharingTests } from './driver-sharing.ts';
import { endSharedWorlds } from './driver-world.ts';

const isRoot = process.getuid?.() === 0;
/**
 * `limits` is `none` plus limits. Without per-attempt uids, the two otherwise share all code paths.
 */
const levels: readonly IsolationLevel[] = isRoot
  ? ['none', 'limits', 'sandbox']
  : ['limits', 'sandbox'];
/** Levels for behaviour that does not depend on whether limits are set, so `none` adds nothing. */
const limitedLevels: readonly IsolationLevel[] = ['limits', 'sandbox'];
/**
 * Behaviour that is the same for any daemon user runs at every level as root, otherwise only
 * sandboxed.
 */
const levelsForUser = (candidates: readonly IsolationLevel[]) =>
  isRoot ? candidates : (['sandbox'] as const);

describe('the exec driver', () => {
  after(endSharedWorlds);
  callTests(execDriver);
  for (const level of levels) {
    processTests(execDriver, level);
    defaultLimitTests(execDriver, level);
    enterTests(execDriver, level);
  }
  for (const level of levelsForUser(levels)) {
    commandTests(execDriver, level);
    pauseTests(execDriver, level);
  }
  for (const level of levelsForUser(limitedLevels)) {
    stdinTests(execDriver, level);
    outputTests(execDriver, level);
    restartTests(execDriver, level);
    leaseTests(execDriver, level);
  }
  for (const level of limitedLevels) {
    limitTests(execDriver, level);
    ownUidTests(execDriver, level);
    symlinkAttackTests(execDriver, level);
  }
  adoptionTests(execDriver);
  forgeryTests(execDriver);
  sandboxTests(execDriver);
  sharingTests(execDriver);
});
