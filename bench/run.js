/**
 * `npm run bench [NAME…]`: lists the benches, or runs those named, or all with `all`. A bench is a
 * file bench/NAME.ts that exports a function `run`, which prints figures and ratios; the first
 * sentence of its doc comment is shown in the list.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const self = fileURLToPath(import.meta.url);
const directory = dirname(self);

process.exitCode = await main(process.argv.slice(2));

/**
 * @param {readonly string[]} wanted
 * @returns {Promise<number>} exit code
 */
async function main(wanted) {
  const benches = list();
  const unknown = wanted.find((name) => name !== 'all' && !benches.has(name));
  if (unknown !== undefined) console.error(`There is no bench "${unknown}".\n`);
  if (unknown !== undefined || wanted.length === 0) {
    console.log('Usage: npm run bench NAME… | all\n');
    for (const [name, about] of benches) console.log(`  ${name.padEnd(16)} ${about}`);
    return unknown === undefined ? 0 : 2;
  }
  for (const name of wanted.includes('all') ? benches.keys() : wanted) {
    console.log(`\n# ${name}\n`);
    /** @type {{ run: () => Promise<void> }} */
    const bench = await import(`./${name}.ts`);
    await bench.run();
  }
  return 0;
}

/** @returns {ReadonlyMap<string, string>} name and what it measures; nothing is run to find out */
function list() {
  const benches = new Map();
  for (const file of readdirSync(directory).sort()) {
    if (!file.endsWith('.ts')) continue;
    const code = readFileSync(join(directory, file), 'utf8');
    const run = /(?:\/\*\*((?:(?!\*\/)[^])*)\*\/\s*)?^export (?:async )?function run\b/m.exec(code);
    if (run === null) continue;
    const about = (run[1] ?? '').replaceAll(/\s*\*\s+/g, ' ').trim();
    benches.set(file.slice(0, -'.ts'.length), about.split(/[.:] /)[0]);
  }
  return benches;
}
