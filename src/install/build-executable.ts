import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import {
  appendFile,
  chmod,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  truncate,
  writeFile,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { fileURLToPath } from 'node:url';
import { MusterError, toErrorData, toMusterError } from '../lib/errors.ts';
import {
  isSingleExecutable,
  moduleAddress,
  type Platform,
  programSeal,
  programSealBytes,
} from '../lib/executable.ts';
import { builtConsoleDirectory } from '../web/console-files.ts';

/** What is started by its address; everything else is found from there. */
const entries = ['main', 'platform/store/sqlite/thread', 'memory/persistence/thread'] as const;

/** What the runtime's makers call the machines; they fetch it from npm, and keep it in their cache. */
const targets: Readonly<Record<Platform, string>> = {
  'linux-x64': 'bun-linux-x64',
  'linux-arm64': 'bun-linux-arm64',
  'linux-x64-musl': 'bun-linux-x64-musl',
  'linux-arm64-musl': 'bun-linux-arm64-musl',
  'android-arm64': 'bun-android-arm64',
};

/**
 * Makes the one file that is Muster on a kind of machine: the runtime for it, the program, the console; and
 * the program once more as plain JavaScript, so that this file, too, can make those for other machines. The
 * same sources give the same bytes, wherever they are built.
 *
 * For a process that does nothing else: it changes the working folder, since the bundler's names of pieces
 * depend on where they are seen from.
 *
 * @param path where it is put once it is whole
 * @throws MusterError UNAVAILABLE when the runtime for that machine cannot be had
 */
export async function buildProgram(platform: Platform, path: string): Promise<void> {
  const directory = await mkdtemp(join(dirname(path), '.build-'));
  try {
    const program = join(directory, 'program');
    if (isSingleExecutable(import.meta.url))
      await copyOut(join(import.meta.dirname, 'program'), program);
    else await bundle(program);
    // Copied, so that both have the names inside that the code looks for.
    const console = join(directory, 'console');
    await copyOut(builtConsoleDirectory, console);
    const made = join(directory, 'muster');
    // What this Muster says when it asks for a newer one.
    const name = join(directory, 'platform');
    await writeFile(name, platform);
    await compile(platform, program, [program, console, name], made);
    await seal(made);
    await chmod(made, 0o755);
    await rename(made, path);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** The process that `built-program-files.ts` starts: PLATFORM PATH. It says on stdout why it failed. */
export async function buildAsProcess([platform, path = '']: readonly string[]): Promise<void> {
  try {
    // Only our own code starts it.
    await buildProgram(platform as Platform, path);
  } catch (error) {
    process.stdout.write(JSON.stringify(toErrorData(toMusterError(error))));
    process.exitCode = 1;
  }
}

/**
 * With every command, commander loads what starts other programs as subcommands, and what takes colours out
 * of its help: a tenth of what most commands take. In the one file it does so where that is used.
 */
const leanCommander: Bun.BundlerPlugin = {
  name: 'lean-commander',
  setup(build) {
    build.onLoad({ filter: /\/commander\/lib\/(command|help)\.js$/ }, async ({ path }) => {
      const source = await readFile(path, 'utf8');
      const contents = source
        .replace(
          /^import (childProcess|fs) from '(.+)';$/gm,
          "const $1 = new Proxy({}, { get: (_, name) => require('$2')[name] });",
        )
        .replace(
          /^import \{ (stripVTControlCharacters) \} from '(.+)';$/m,
          "const $1 = (text) => require('$2').$1(text);",
        );
      return { contents, loader: 'js' };
    });
  },
};

/** Makes JavaScript of the sources, in pieces that are loaded when they are needed. */
async function bundle(directory: string): Promise<void> {
  const sources = dirname(fileURLToPath(moduleAddress('main', import.meta.url)));
  process.chdir(sources);
  await Bun.build({
    entrypoints: entries.map((name) => join(sources, `${name}.ts`)),
    root: sources,
    outdir: directory,
    target: 'bun',
    format: 'esm',
    splitting: true,
    minify: { whitespace: true, syntax: true, identifiers: true, keepNames: true },
    plugins: [leanCommander],
  });
}

async function compile(
  platform: Platform,
  program: string,
  assets: readonly string[],
  outfile: string,
): Promise<void> {
  process.chdir(program);
  try {
    await Bun.build({
      entrypoints: entries.map((name) => join(program, `${name}.js`)),
      root: program,
      target: 'bun',
      format: 'esm',
      splitting: true,
      bytecode: true,
      compile: {
        target: targets[platform],
        outfile,
        assets,
        // A node takes its settings from its own home, never from the folder in which it was started.
        autoloadDotenv: false,
        autoloadBunfig: false,
      },
    });
  } catch (error) {
    throw new MusterError('UNAVAILABLE', `Muster for ${platform} cannot be made here`, {
      details: reasonOf(error),
      suggestion:
        'its runtime comes from the npm registry: let this machine reach that, or make the file on one that ' +
        `does, by npm run build -- ${platform}, and copy it`,
      cause: error,
    });
  }
}

/** The bundler says only that it failed; why, stands in the errors within. */
function reasonOf(error: unknown): string {
  const first: unknown = error instanceof AggregateError ? (error.errors[0] ?? error) : error;
  return first instanceof Error ? first.message : String(first);
}

async function seal(path: string): Promise<void> {
  const end = (await stat(path)).size - programSealBytes;
  // Made by the one file itself, whose runtime it has, and with that its seal.
  const last = await text(createReadStream(path, { start: end }));
  if (last.startsWith(programSeal('').trimEnd())) await truncate(path, end);
  const hash = createHash('sha256');
  await pipeline(createReadStream(path), hash);
  await appendFile(path, programSeal(hash.digest('hex')));
}

/** The system's copying does not know the folders within the one file. */
async function copyOut(from: string, to: string): Promise<void> {
  await mkdir(to, { recursive: true });
  for (const entry of await readdir(from, { withFileTypes: true })) {
    const source = join(from, entry.name);
    const target = join(to, entry.name);
    if (entry.isDirectory()) await copyOut(source, target);
    else await writeFile(target, await readFile(source));
  }
}
