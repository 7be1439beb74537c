import { join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { readPrivateFile, writePrivateFile } from '../../lib/system/private-files.ts';
import { findViolation } from '../../lib/validate.ts';
import { describeViolation } from '../../lib/validation-message.ts';
import type { LendingFile } from '../inventory/ports.ts';
import { Hours } from './model/hours.ts';
import { LendingRules } from './model/rules.ts';

/** Some of the rules: what a file says need not be complete. */
const SomeRules = { ...LendingRules, required: [] };

/** `lending.json` in MUSTER_HOME. */
export class JsonLendingFile implements LendingFile {
  readonly #path: string;

  constructor(home: string) {
    this.#path = join(home, 'lending.json');
  }

  async read(): Promise<Partial<LendingRules>> {
    const text = await readPrivateFile(this.#path);
    if (text === undefined) return {};
    try {
      const rules = migrate(JSON.parse(text));
      const fault = findViolation(SomeRules, rules);
      if (fault) throw new Error(`${fault.path.slice(1)} ${describeViolation(fault)}`.trimStart());
      // The schema has just accepted it.
      const found = rules as Partial<LendingRules>;
      if (typeof found.hours === 'string') Hours.parse(found.hours);
      return found;
    } catch (error) {
      throw new MusterError('INVALID_CONFIG', 'the rules for lending this machine cannot be read', {
        details: `${this.#path}: ${error instanceof Error ? error.message : String(error)}`,
        suggestion: 'say anew how it is lent: muster lend set',
        cause: error,
      });
    }
  }

  async write(rules: Partial<LendingRules>): Promise<void> {
    await writePrivateFile(this.#path, `${JSON.stringify(rules, null, 1)}\n`);
  }
}

/** Earlier versions stored `directories` under the name `folders`. */
function migrate(stored: unknown): unknown {
  if (typeof stored !== 'object' || stored === null || !('folders' in stored)) return stored;
  const { folders, ...rest } = stored;
  return { directories: folders, ...rest };
}
