/**
 * `npm run bench [NAME…]`: lists the benchmarks, or runs the named ones (`all` runs every one). A
 * benchmark is a file bench/NAME.ts that exports a `run` function, which prints its results. The
 * list shows the first sentence of that function's doc comment. `--save` updates bench/RESULTS.md.
 * With `MUSTER_BENCH_PROGRAM`, the nodes and commands run from that executable instead of these sources.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { saveResults } from './support/results.ts';

const self = fileURLToPath(import.meta.url);
const directory = dirname(self);

process.exitCode = await main(process.argv.slice(2));

/**
 * @param {readonly string[]} args
 * @returns {Promise<number>} exit code
 */
async function main(args) {
  const names = args.filter((name) => name !== '--save');
  const benches = list();
  const unknown = names.find((name) => name !== 'all' && !benches.has(name));
  if (unknown !== undefined) console.error(`Unknown benchmark "${unknown}".\n`);
  if (unknown !== undefined || names.length === 0) {
    console.log('Usage: npm run bench -- [--save] NAME… | all\n');
    for (const [name, description] of benches) console.log(`  ${name.padEnd(16)} ${description}`);
    return unknown === undefined ? 0 : 2;
  }
  for (const name of names.includes('all') ? benches.keys() : names) {
    console.log(`\n# ${name}\n`);
    /** @type {{ run: () => Promise<void> }} */
    const bench = await import(`./${name}.ts`);
    await bench.run();
    if (args.includes('--save')) saveResults(name);
  }
  return 0;
}

/** @returns {ReadonlyMap<string, string>} descriptions by name, parsed without running the files */
function list() {
  const benches = new Map();
  for (const file of readdirSync(directory).sort()) {
    if (!file.endsWith('.ts')) continue;
    const code = readFileSync(join(directory, file), 'utf8');
    const run = /(?:\/\*\*((?:(?!\*\/)[^])*)\*\/\s*)?^export (?:async )?function run\b/m.exec(code);
    if (run === null) continue;
    const description = (run[1] ?? '').replaceAll(/\s*\*\s+/g, ' ').trim();
    benches.set(file.slice(0, -'.ts'.length), description.split(/[.:] /)[0]);
  }
  return benches;
}
