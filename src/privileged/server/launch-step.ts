/** The launch step that applies the machine owner's rules at the moment when an attempt starts. */

import type { SharedDirectories } from '../../core/nodes/inventory/ports.ts';
import type { LendingRules } from '../../domain/nodes/lending-rules.ts';
import { isInside, writersOf } from '../../domain/nodes/shares.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { LaunchStep } from '../../execution/launch-steps.ts';
import type { Launch } from '../../execution/ports.ts';
import { runtimeFor } from '../../execution/runtimes/model/runtimes.ts';
import { RecentResults } from '../../lib/recent-results.ts';
import { isLentMachine } from '../../lib/system/machine-mode.ts';
import { readLendingRules } from '../lending-rules.ts';
import type { WorkloadSettings } from '../workloads.ts';
import type { Admission } from './admission.ts';
import { assertLaunchAllowed, assertRealHostPaths } from './owner-rules.ts';

type HostMounts = Required<Pick<Launch, 'mounts' | 'mountOptions'>>;

export function ownerRulesStep(
  { home, config, clock }: Pick<WorkloadSettings, 'home' | 'config' | 'clock'>,
  admission: Admission,
  sharedDirectories: SharedDirectories,
): LaunchStep {
  const recentMounts = new RecentResults<HostMounts>(clock, taskLimits.bundleWaitMsMax);

  /** Resolving a path takes a subprocess, so the attempts of a bundle share the result. */
  function mountsOf(launch: Launch, rules: LendingRules, isLent: boolean): Promise<HostMounts> {
    const { bundle, mounts, mountOptions, isolationLevel, image } = launch;
    const isShared = bundle !== undefined && isolationLevel === 'sandbox' && image === undefined;
    const key = isShared
      ? JSON.stringify([bundle, mounts, mountOptions, rules, isLent])
      : undefined;
    return recentMounts.get(key, () => resolveMounts(launch, rules, sharedDirectories));
  }

  return {
    start: (next, events) =>
      next({
        ...events,
        exited(key, exit) {
          void admission.release(key);
          events.exited(key, exit);
        },
      }),
    async launch(next, launch) {
      const isLent = isLentMachine(home);
      assertLaunchAllowed(config, launch, isLent);
      const rules = await readLendingRules(home, config);
      await assertRealHostPaths(launch, sharedDirectories);
      const mounts = launch.mounts && (await mountsOf(launch, rules, isLent));
      const admitted = await admission.admit(launch, rules, clock.wallNow());
      const { directories = [], writable_directories: written = [] } = rules;
      const shareRights = JSON.stringify([launch.shareRights, directories, written]);
      try {
        await next({ ...admitted, shareRights, ...mounts });
      } catch (error) {
        await admission.release(launch.key);
        throw error;
      }
    },
    async adopt(next, key, directory) {
      const state = await next(key, directory);
      if (state === 'unknown') await admission.release(key);
      return state;
    },
  };
}

async function resolveMounts(
  launch: Launch,
  rules: LendingRules,
  sharedDirectories: SharedDirectories,
): Promise<HostMounts> {
  const { isEngine = false } = runtimeFor(launch.isolationLevel);
  const mounts: Record<string, string> = {};
  const mountOptions = { ...launch.mountOptions };
  for (const [target, source] of Object.entries(launch.mounts ?? {})) {
    const {
      writable = false,
      create = false,
      project,
      user,
      remote,
      unlocked = [],
    } = mountOptions[target] ?? {};
    if (remote) {
      mounts[target] = '/dev/null';
      mountOptions[target] = { writable, remote };
      continue;
    }
    const options = { writable, create, ...(project && { project }) };
    const { path, ...share } = await sharedDirectories.find(
      { source, ...options, ...(user && { user }) },
      rules,
      isEngine,
    );
    mounts[target] = path;
    const ofProject = unlocked.some((it) => isInside(path, it)) ? 'concurrent' : 'single';
    const writers = project ? ofProject : writersOf(rules, path);
    mountOptions[target] = {
      ...options,
      ...share,
      ...(writers && { writers }),
      ...(project && { unlocked }),
    };
  }
  return { mounts, mountOptions };
}
