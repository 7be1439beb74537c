/** Handlers for `muster signing-key`, which shows and changes the key that verifies upgrades. */

import { isSingleExecutable } from '../../lib/subprocess.ts';
import type { Cli } from '../cli.ts';
import { columnsOf, type View } from '../render/column.ts';
import { installedExecutable } from './upgrade.ts';

interface SigningKeys {
  readonly pinned_key: string | null;
  readonly pinned_in: string | null;
  /** The key with which this machine, as a controller, signs the executables that it builds. */
  readonly local_build_key: string | null;
}

const keysView: View<SigningKeys> = {
  id: (keys) => keys.pinned_key ?? keys.local_build_key ?? '',
  columns: columnsOf<SigningKeys>({ pinned_key: {}, pinned_in: {}, local_build_key: {} }),
};

export async function showSigningKey(cli: Cli): Promise<void> {
  const { readPinnedKey, localBuildPublicKey } = await cli.daemonCode.commands();
  const pinned = isSingleExecutable(import.meta.url)
    ? await readPinnedKey(await installedExecutable())
    : null;
  await cli.showOne(keysView, {
    pinned_key: pinned?.key ?? null,
    pinned_in: pinned?.source ?? null,
    local_build_key: await localBuildPublicKey(cli.home),
  });
}

export async function pinSigningKey(cli: Cli, [key = '']: readonly string[]): Promise<void> {
  const { pinKey } = await cli.daemonCode.commands();
  await pinKey(await installedExecutable(), key);
  await cli.note(`muster upgrade now accepts only executables that are signed with ${key}`);
}
