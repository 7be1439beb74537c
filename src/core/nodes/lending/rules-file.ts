/** Stores the owner's lending rules in a JSON file. */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Hours } from '../../../domain/nodes/hours.ts';
import { LendingRules } from '../../../domain/nodes/lending-rules.ts';
import { MusterError } from '../../../lib/errors.ts';
import { lendingFileName } from '../../../lib/system/machine-mode.ts';
import { writePrivateFile } from '../../../lib/system/private-files.ts';
import { findViolation } from '../../../lib/validate.ts';
import { describeViolation } from '../../../lib/validation-message.ts';
import type { LendingFile } from '../inventory/ports.ts';

/** Schema of the file, in which every rule is optional. */
const PartialRules = { ...LendingRules, required: [] };

/** Reads and writes `lending.json` in a directory. */
export class JsonLendingFile implements LendingFile {
  readonly #path: string;

  constructor(directory: string) {
    this.#path = join(directory, lendingFileName);
  }

  async read(): Promise<Partial<LendingRules>> {
    const text = await readFile(this.#path, 'utf8').catch((error: unknown) => {
      if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return '{}';
      throw error;
    });
    return parseRules(text, this.#path);
  }

  async write(rules: Partial<LendingRules>): Promise<void> {
    await writePrivateFile(this.#path, `${JSON.stringify(rules, null, 1)}\n`);
  }
}

/** Parses the content of a rules file. Throws INVALID_CONFIG. */
export function parseRules(text: string, path: string): Partial<LendingRules> {
  try {
    const rules: unknown = JSON.parse(text);
    const violation = findViolation(PartialRules, rules);
    if (violation)
      throw new Error(`${violation.path.slice(1)} ${describeViolation(violation)}`.trimStart());
    // Validated against the schema above.
    const found = rules as Partial<LendingRules>;
    if (typeof found.hours === 'string') Hours.parse(found.hours);
    return found;
  } catch (error) {
    throw new MusterError('INVALID_CONFIG', 'the lending rules cannot be read', {
      details: `${path}: ${error instanceof Error ? error.message : String(error)}`,
      suggestion: 'set the rules again: muster lend set',
      cause: error,
    });
  }
}
