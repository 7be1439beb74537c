/** Reads the lending rules for root's checks. */

import { join } from 'node:path';
import { defaultRules } from '../core/nodes/lending/model/default-rules.ts';
import { parseRules } from '../core/nodes/lending/rules-file.ts';
import type { LendingRules } from '../domain/nodes/lending-rules.ts';
import { Directory } from '../lib/linux/directory.ts';
import {
  isLentMachine,
  lendingFileBytesMax,
  lendingFileName,
  rootOwnsLendingRules,
} from '../lib/system/machine-mode.ts';
import type { Config } from '../platform/config/model/config.ts';

/** Returns the rules that override the defaults. Rejects with INVALID_CONFIG if the file is unreadable. */
export async function readStoredRules(home: string): Promise<Partial<LendingRules>> {
  // The daemon can create the file after the lender has deleted it.
  if (isLentMachine(home) && !rootOwnsLendingRules(home)) return { is_on: false };
  // Every launch reads the rules, and `Directory` needs no thread for a small file.
  using data = Directory.open(home);
  const file = await data.read(lendingFileName, lendingFileBytesMax);
  return parseRules(String(file?.bytes ?? '{}'), join(home, lendingFileName));
}

export async function readLendingRules(home: string, config: Config): Promise<LendingRules> {
  return { ...defaultRules(config), ...(await readStoredRules(home)) };
}
