/** Parses the JUnit report of `bun test`. */

/**
 * The results of one test file.
 *
 * @typedef {object} FileTotals
 * @property {string} file the path as passed to the runner
 * @property {number} passed number of tests
 * @property {number} failed
 * @property {readonly string[]} skips `test name: reason`
 * @property {string} failure the first failed test and its message; empty if none failed
 * @property {number} seconds
 */

/**
 * Returns the results of each test file in a JUnit XML report.
 *
 * @param {string} xml
 * @param {string} reasons the skip reasons recorded by `watch-tests.ts`
 * @returns {readonly FileTotals[]}
 */
export function readTotals(xml, reasons) {
  /** @type {Map<string, string>} */
  const reasonOf = new Map(
    reasons
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line)),
  );
  /** @type {FileTotals[]} */
  const files = [];
  for (const suite of xml.split(/^ {2}<testsuite /m).slice(1)) {
    const { file = '', time = '0' } = attributesOf(suite);
    const totals = { file, passed: 0, failed: 0, skips: [''], failure: '', seconds: Number(time) };
    totals.skips.pop();
    for (const test of suite.split('<testcase ').slice(1)) {
      const { name = '' } = attributesOf(test);
      const [, failure] = /^\s*<failure ([^>]*)/m.exec(test) ?? [];
      if (failure !== undefined) {
        totals.failed += 1;
        const [reason = ''] = (attributesOf(failure).message ?? '').split('\n');
        totals.failure ||= `${name}: ${reason}`;
      } else if (/^\s*<skipped/m.test(test)) {
        totals.skips.push(`${name}: ${reasonOf.get(name) ?? 'no reason given'}`);
      } else totals.passed += 1;
    }
    files.push(totals);
  }
  return files;
}

/**
 * @param {string} tag the tag's text, starting at its first attribute
 * @returns {Record<string, string>}
 */
function attributesOf(tag) {
  const [head = ''] = tag.split('>');
  const found = [...head.matchAll(/([\w-]+)="([^"]*)"/g)];
  return Object.fromEntries(found.map(([, name = '', value = '']) => [name, unescaped(value)]));
}

/** @param {string} text */
function unescaped(text) {
  const names = new Map([
    ['lt', '<'],
    ['gt', '>'],
    ['quot', '"'],
    ['apos', "'"],
    ['amp', '&'],
  ]);
  return text.replaceAll(
    /&(?:#(\d+)|(\w+));/g,
    (_, code, name) => names.get(name) ?? String.fromCodePoint(code),
  );
}
