/** Selects the stages and files of a test run from a tier and the command line. */
import { readFileSync } from 'node:fs';
import { isAbsolute, join, normalize, relative } from 'node:path';
import { filesOf } from './jobs.js';
import { stages } from './stages.js';
import { endToEndPaths, testFileNamed, tiers } from './tiers.js';

/**
 * @typedef {import('./stages.js').Stage} Stage
 * @typedef {import('./tiers.js').Tier} Tier
 */

/** An invalid command line. Its message includes the next step. */
export class UsageError extends Error {}

/**
 * Returns the stages to run, each restricted to the selected files.
 *
 * @param {Tier} tier
 * @param {{ root: string, only?: readonly string[] | undefined, patterns?: readonly string[],
 *   testName?: string | undefined }} selection
 *   `only` has stage names. A pattern is a feature or any part of a path, and selects files of the tier.
 *   The complete path of a test file selects that file, even if it belongs to another tier. Without
 *   patterns, `testName` selects the files whose source contains it.
 * @returns {readonly Stage[]}
 * @throws {UsageError} if a stage name or a pattern selects nothing
 */
export function selectStages(tier, { root, only, patterns = [], testName }) {
  const unknown = only?.find((name) => !tier.stages.includes(name));
  if (unknown !== undefined) {
    throw new UsageError(
      `"${unknown}" is not a stage of ${tier.command}. Its stages are: ${tier.stages.join(', ')}.` +
        suggestTier((other) => other.stages.includes(unknown)),
    );
  }
  const isAllowed = (/** @type {Stage} */ { name }) => only?.includes(name) ?? true;
  const chosen = stagesOf(tier).filter(isAllowed);
  if (patterns.length === 0)
    return testName === undefined ? chosen : withTest(chosen, root, testName);

  /** @type {Map<Stage, readonly string[]>} */
  const selected = new Map();
  for (const text of patterns) {
    const pattern = isAbsolute(text) ? relative(root, text) : normalize(text);
    const found = findFiles(chosen, root, (file) => matches(pattern, file));
    // The soak repeats files of earlier stages, so only the first stage that has the file counts.
    if (found.length === 0)
      found.push(
        ...findFiles(stages.filter(isAllowed), root, (file) => file === pattern).slice(0, 1),
      );
    if (found.length === 0 && only !== undefined)
      throw new UsageError(
        `No test file of ${tier.command} -- --only ${only.join()} matches "${text}".`,
      );
    if (found.length === 0) {
      const hasMatch = (/** @type {Tier} */ other) =>
        other !== tier &&
        findFiles(stagesOf(other), root, (file) => matches(pattern, file)).length > 0;
      throw new UsageError(
        `No test file of ${tier.command} matches "${text}".${suggestTier(hasMatch)}`,
      );
    }
    for (const { stage, file } of found)
      selected.set(stage, [...(selected.get(stage) ?? []), file]);
  }
  return [...selected].map(([stage, files]) => ({
    ...stage,
    filter: (file) => files.includes(file),
  }));
}

/**
 * Searches the sources, because loading every test file would take minutes.
 *
 * @param {readonly Stage[]} candidates
 * @param {string} root
 * @param {string} name
 * @returns {readonly Stage[]}
 */
function withTest(candidates, root, name) {
  const hasTest = (/** @type {string} */ file) =>
    readFileSync(join(root, file), 'utf8').includes(name);
  const found = candidates.flatMap((stage) => {
    const files = filesOf(stage, root).filter(hasTest);
    return files.length === 0
      ? []
      : { ...stage, filter: (/** @type {string} */ file) => files.includes(file) };
  });
  if (found.length > 0) return found;
  const advice =
    suggestTier((other) => findFiles(stagesOf(other), root, hasTest).length > 0) ||
    ' If the name is computed, or is in a shared suite, also give the test file.';
  throw new UsageError(`No selected test file contains "${name}".${advice}`);
}

/**
 * @param {Tier} tier
 * @returns {readonly Stage[]}
 */
function stagesOf({ stages: names, subsets = {}, unusedPackages = [] }) {
  return stages
    .filter(({ name }) => names.includes(name))
    .map((stage) => ({
      ...stage,
      filter: (file) =>
        [stage.filter, subsets[stage.name]].every((filter) => filter?.(file) ?? true),
      wants: (stage.wants ?? []).filter((name) => !unusedPackages.includes(name)),
    }));
}

/**
 * @param {readonly Stage[]} candidates
 * @param {string} root
 * @param {(file: string) => boolean} isMatch
 */
function findFiles(candidates, root, isMatch) {
  return candidates.flatMap((stage) =>
    filesOf(stage, root)
      .filter(isMatch)
      .map((file) => ({ stage, file })),
  );
}

/**
 * @param {string} pattern
 * @param {string} file
 */
function matches(pattern, file) {
  const paths = Object.hasOwn(endToEndPaths, pattern) ? endToEndPaths[pattern] : [];
  return file.includes(pattern) || (paths ?? []).map(testFileNamed).includes(file);
}

/** @param {(tier: Tier) => boolean} isSuitable */
function suggestTier(isSuitable) {
  const tier = Object.values(tiers).find(isSuitable);
  return tier ? ` Use ${tier.command} instead.` : '';
}
