/** Finds out whether a machine needs its owner's consent to unconfined tasks, and records that consent. */

import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { isTermux } from '../core/nodes/inventory/model/platform-detection.ts';
import { allowsUnconfined } from '../core/worker/model/isolation-settings.ts';
import { findPrograms } from '../execution/exec-driver/host/programs.ts';
import { succeeds } from '../lib/errors.ts';
import { subprocessArguments } from '../lib/subprocess.ts';
import { isLentMachine } from '../lib/system/machine-mode.ts';
import { runProgram } from '../lib/system/programs.ts';
import { readConfigFile, replaceConfigFile } from '../platform/config/config-file.ts';
import { withSetting } from '../platform/config/model/edit.ts';
import { readArguments, readConfig } from '../platform/config/read-config.ts';

/**
 * Whether the node would refuse all tasks until its owner consents. This is only a prediction: the node's
 * self-test decides.
 * @param argv The arguments with which the daemon will be started.
 */
export async function needsConsent(home: string, argv: readonly string[]): Promise<boolean> {
  const config = await readConfig(home, readArguments(argv));
  const isDecided = allowsUnconfined(config) || config['worker.isolation_min'].text !== null;
  if (isDecided || isLentMachine(home)) return false;
  if (process.platform !== 'linux' || isTermux(process.env)) return true;
  const { bwrap } = findPrograms(undefined);
  const probe = ['--unshare-user', '--ro-bind', '/', '/', 'true'];
  if (bwrap !== undefined && (await succeeds(runProgram(bwrap, probe)))) return false;
  const helper = [...subprocessArguments('__confine', import.meta.url)];
  return !(await succeeds(runProgram(process.execPath, helper)));
}

/** Sets `worker.allow_unconfined`, and resolves with the path of the configuration file. */
export async function saveConsent(home: string, argv: readonly string[]): Promise<string> {
  const file = await readConfigFile(home, readArguments(argv).configPath);
  const { path, text } = file ?? { path: join(home, 'muster.toml'), text: '' };
  await mkdir(home, { recursive: true, mode: 0o700 });
  await replaceConfigFile(path, withSetting(text, 'worker.allow_unconfined', 'on'));
  return path;
}
