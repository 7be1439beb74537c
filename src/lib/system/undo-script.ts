/** Records how to reverse changes to the machine, as scripts that the Debian package can also run. */
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { type Command, type Reversible, shellWords } from '../command-text.ts';
import { runProgram } from './programs.ts';

/** A script with one command per line, the latest first. Only one process may change it. */
export class UndoScript {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  async lines(): Promise<readonly string[]> {
    return (await readFile(this.#path, 'utf8').catch(() => '')).split('\n').filter(Boolean);
  }

  /** Call this before the change, so that an interruption leaves nothing unrecorded. */
  async record(command: Command): Promise<void> {
    const line = shellWords(command);
    const lines = await this.lines();
    if (!lines.includes(line)) await this.#save([line, ...lines]);
  }

  async apply({ apply: [program, ...args], undo }: Reversible): Promise<void> {
    await this.record(undo);
    await runProgram(program, args);
  }

  /** Runs a recorded line, and forgets it if it succeeds. */
  async undo(line: string): Promise<void> {
    await runProgram('sh', ['-c', line]);
    await this.forget(line);
  }

  async forget(line: string): Promise<void> {
    await this.#save((await this.lines()).filter((other) => other !== line));
  }

  async #save(lines: readonly string[]): Promise<void> {
    if (lines.length === 0) return await rm(this.#path, { force: true });
    await writeFile(`${this.#path}.new`, `${lines.join('\n')}\n`, { mode: 0o600, flush: true });
    await rename(`${this.#path}.new`, this.#path);
  }
}
