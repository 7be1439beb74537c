/**
 * Root's record of the lending rules that the machine's owner has set, including the shared directories.
 * The daemon's own `lending.json` holds the rules in effect, which can only be stricter.
 */

import { join } from 'node:path';
import { defaultRules } from '../core/nodes/lending/model/default-rules.ts';
import { JsonLendingFile, lendingFileName, parseRules } from '../core/nodes/lending/rules-file.ts';
import type { LendingRules } from '../domain/nodes/lending-rules.ts';
import { Directory } from '../lib/linux/directory.ts';
import type { Config } from '../platform/config/model/config.ts';
import { runDirectory } from './paths.ts';

const fileBytesMax = 16 << 20;

export function approvedRulesFile(home: string): JsonLendingFile {
  return new JsonLendingFile(runDirectory(home));
}

/** Rejects with INVALID_CONFIG if the file is unreadable. */
export async function readApprovedRules(home: string, config: Config): Promise<LendingRules> {
  // Every launch reads the rules, and `Directory` needs no thread for a small file.
  using run = Directory.find(runDirectory(home));
  const file = await run?.read(lendingFileName, fileBytesMax);
  const stored = file
    ? parseRules(String(file.bytes), join(runDirectory(home), lendingFileName))
    : await approvedRulesFile(home).read();
  return { ...defaultRules(config, false), ...stored };
}
