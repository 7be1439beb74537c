/** Merges the LCOV reports of test runners, and summarises their line coverage. */

/** @typedef {Map<string, Map<number, number>>} Coverage execution counts by file and line number */

const productFile = /^(?:src|console)\/(?!(?:.*\/)?testing[/.]|.*\.(?:test|d)\.ts$).*\.tsx?$/;

/**
 * Adds a runner's LCOV report to `coverage`. Bun lists every line of a function that never ran, including
 * comments, so a line counts as executable only if it ran or if every report of its file lists it.
 *
 * @param {Coverage} coverage
 * @param {string} lcov
 */
export function addReport(coverage, lcov) {
  for (const record of lcov.split('end_of_record')) {
    const file = /^SF:(.*)$/m.exec(record)?.[1];
    if (file === undefined || !productFile.test(file)) continue;
    const entries = [...record.matchAll(/^DA:(\d+),(\d+)/gm)];
    const added = new Map(entries.map(([, line, count]) => [Number(line), Number(count)]));
    const known = coverage.get(file);
    const merged = new Map();
    for (const line of new Set([...(known?.keys() ?? []), ...added.keys()])) {
      const count = (known?.get(line) ?? 0) + (added.get(line) ?? 0);
      if (count > 0 || (added.has(line) && (known?.has(line) ?? true))) merged.set(line, count);
    }
    coverage.set(file, merged);
  }
}

/** @param {Coverage} coverage */
export function toLcov(coverage) {
  const records = [...coverage].map(([file, counts]) => {
    const lines = [...counts].sort(([one], [other]) => one - other);
    const entries = lines.map(([line, count]) => `DA:${line},${count}\n`).join('');
    const executed = lines.filter(([, count]) => count > 0).length;
    return `SF:${file}\n${entries}LF:${lines.length}\nLH:${executed}\nend_of_record\n`;
  });
  return records.join('');
}

/**
 * Returns a table with one row per feature. The lines of a file that no test loaded are unknown, so the
 * table also counts the loaded files.
 *
 * @param {Coverage} coverage
 * @param {readonly string[]} sourceFiles all paths in the source directories, relative to the root
 */
export function summariseCoverage(coverage, sourceFiles) {
  const files = sourceFiles.filter((file) => productFile.test(file));
  const featureOf = (/** @type {string} */ file) =>
    /^src\/(?:(?:apps|cluster|core|interfaces)\/)?[^/]+(?=\/)|^[^/]+/.exec(file)?.[0] ?? '';
  const row = (/** @type {string} */ name, /** @type {readonly string[]} */ all) => {
    const loaded = all.flatMap((file) => coverage.get(file) ?? []);
    const counts = loaded.flatMap((lines) => [...lines.values()]);
    const percent = (100 * counts.filter((count) => count > 0).length) / (counts.length || 1);
    const lines = `${percent.toFixed(1).padStart(5)}% of ${String(counts.length).padStart(6)} lines`;
    return `  ${name.padEnd(18)} ${lines} in ${loaded.length} of ${all.length} files`;
  };
  const features = [...new Set(files.map(featureOf))].sort();
  return [
    'line coverage of the files that the tests loaded, excluding subprocesses:',
    ...features.map((name) =>
      row(
        name,
        files.filter((file) => featureOf(file) === name),
      ),
    ),
    row('total', files),
  ].join('\n');
}
