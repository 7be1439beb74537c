/**
 * Root's record of the lending rules that the machine's owner has set, including the shared directories.
 * The daemon's own `lending.json` holds the rules in effect, which can only be stricter.
 */

import type { LendingRules } from '../domain/nodes/lending-rules.ts';
import { defaultRules } from '../nodes/lending/model/default-rules.ts';
import { JsonLendingFile } from '../nodes/lending/rules-file.ts';
import type { Config } from '../platform/config/model/config.ts';
import { runDirectory } from './paths.ts';

export function approvedRulesFile(home: string): JsonLendingFile {
  return new JsonLendingFile(runDirectory(home));
}

/** Rejects with INVALID_CONFIG if the file is unreadable. */
export async function readApprovedRules(home: string, config: Config): Promise<LendingRules> {
  return { ...defaultRules(config, false), ...(await approvedRulesFile(home).read()) };
}
