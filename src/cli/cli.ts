import { join, resolve } from 'node:path';
import type { OutputOf, Route } from '../api.ts';
import type { ConnectOptions } from '../client/connect.ts';
import type { MusterClient } from '../client/muster-client.ts';
import type { Arguments } from '../client/request-builder.ts';
import type { DaemonCode } from '../daemon/cli/launch.ts';
import { musterHome, nodeSocketPath } from '../lib/data-directory.ts';
import { MusterError } from '../lib/errors.ts';
import type { CliContext, Environment, Guest } from './environment.ts';
import { Output, type Paint, painter } from './output.ts';
import type { View } from './render/column.ts';

export const formats = ['table', 'json', 'csv', 'tsv'] as const;
export type Format = (typeof formats)[number];

/** The flags that every command has. */
export interface GlobalOptions {
  readonly format: Format;
  readonly quiet: boolean;
  readonly color: boolean;
  /** Name of a cluster that the person is signed in to; absent: the usual one. */
  readonly cluster?: string;
}

/** What a command works with: its surroundings, the node it talks to, and how it shows things. */
export class Cli {
  readonly env: Environment;
  readonly format: Format;
  readonly quiet: boolean;
  readonly out: Output;
  readonly err: Output;
  readonly paint: Paint;
  readonly cluster: string | undefined;
  /** Null: a person's own process. */
  readonly guest: Guest | null;
  readonly #daemonCode: DaemonCode | null;
  #remote: MusterClient | undefined;
  #local: MusterClient | undefined;

  constructor({ env, stdout, stderr, guest, daemonCode }: CliContext, options: GlobalOptions) {
    this.env = env;
    this.#daemonCode = daemonCode;
    this.guest = guest;
    this.format = options.format;
    this.quiet = options.quiet;
    this.cluster = options.cluster;
    // https://no-color.org: any value but the empty one.
    const color = options.color && !env['NO_COLOR'] && env['TERM'] !== 'dumb';
    this.out = new Output(stdout, color);
    this.err = new Output(stderr, color);
    this.paint = painter(this.out);
  }

  /** The folder with the state of the node here, absolute. */
  get home(): string {
    return resolve(musterHome(this.env, process.getuid?.()));
  }

  /** Throws where this process belongs to nobody at the machine. */
  get daemonCode(): DaemonCode {
    if (this.#daemonCode !== null) return this.#daemonCode;
    throw new MusterError('PERMISSION_DENIED', 'this command is for people at the machine itself');
  }

  get socketPath(): string {
    return nodeSocketPath(this.home);
  }

  /** Do commands go to the node of this machine? */
  async isLocal(): Promise<boolean> {
    return this.guest === null && 'socketPath' in (await this.#usualOptions());
  }

  async #usualOptions(): Promise<ConnectOptions> {
    const { usualOptions } = await import('../client/connect.ts');
    return usualOptions(this.env, process.getuid?.(), this.cluster);
  }

  /** Where the person wants to go: see `usualOptions`. The same client at every call. */
  async client(): Promise<MusterClient> {
    if (this.guest !== null) return this.#guestClient(this.guest);
    const options = await this.#usualOptions();
    const { connect } = await import('../client/connect.ts');
    this.#remote ??= await connect(options);
    return this.#remote;
  }

  /** One verb of the API: see `MusterClient.ask`. */
  async request<Where extends Route>(
    at: Where,
    ...input: Arguments<Where>
  ): Promise<OutputOf<Where>> {
    return await (await this.client()).request(at, ...input);
  }

  async #guestClient({ connect: open }: Guest): Promise<MusterClient> {
    const { connectOver } = await import('../client/connect.ts');
    this.#remote ??= connectOver(open);
    return this.#remote;
  }

  /** The node here, whatever `MUSTER_SERVER` says. */
  async localClient(): Promise<MusterClient> {
    if (this.cluster !== undefined) {
      throw new MusterError('INVALID_ARGUMENT', 'this command is about this machine alone', {
        suggestion: `leave out --cluster ${this.cluster}`,
      });
    }
    const { connect } = await import('../client/connect.ts');
    this.#local ??= await connect({ socketPath: this.socketPath });
    return this.#local;
  }

  async close(): Promise<void> {
    await this.#remote?.close();
    await this.#local?.close();
  }

  /**
   * Prints a list in the format asked for; with `--quiet` one id per line.
   * @param empty what to tell people when there is nothing
   */
  async showList<Row>(view: View<Row>, rows: readonly Row[], empty: string): Promise<void> {
    if (this.quiet) return this.out.write(rows.map((row) => `${view.id(row)}\n`).join(''));
    if (this.format === 'table' && rows.length === 0) return this.note(empty);
    await this.out.write(await this.#render(view, rows, rows));
  }

  /** Prints one thing in the format asked for; with `--quiet` its id. */
  async showOne<Row>(view: View<Row>, row: Row): Promise<void> {
    if (this.quiet) return this.out.write(`${view.id(row)}\n`);
    if (this.format !== 'table') return this.out.write(await this.#render(view, [row], row));
    const { renderFields } = await import('./render/table.ts');
    const { paint } = this;
    await this.out.write(renderFields(view.columns, row, { paint, width: this.out.columns }));
  }

  /** A word to people, on stderr; not with `--quiet`. */
  async note(text: string): Promise<void> {
    if (!this.quiet) await this.err.write(`${text}\n`);
  }

  /** All of it, for programs. */
  async writeJson(data: unknown): Promise<void> {
    await this.out.write((await import('./render/json.ts')).renderJson(data));
  }

  async #render<Row>({ columns }: View<Row>, rows: readonly Row[], data: unknown): Promise<string> {
    if (this.format === 'json') return (await import('./render/json.ts')).renderJson(data);
    if (this.format === 'table') {
      const { renderTable } = await import('./render/table.ts');
      return renderTable(columns, rows, { paint: this.paint, width: this.out.columns });
    }
    const { renderCsv, renderTsv } = await import('./render/csv.ts');
    return this.format === 'csv' ? renderCsv(columns, rows) : renderTsv(columns, rows);
  }
}

/** A command that only reads a list, and prints it: see `Cli.showList`. */
export function listing<Row>(
  view: View<Row>,
  read: (cli: Cli) => Promise<readonly Row[]>,
  empty: string,
) {
  return async (cli: Cli): Promise<void> => cli.showList(view, await read(cli), empty);
}

/** A command that only asks for one thing, about what its argument names, and prints the answer. */
export function showing<Row>(view: View<Row>, ask: (cli: Cli, argument: string) => Promise<Row>) {
  return async (cli: Cli, [argument = '']: readonly string[]): Promise<void> =>
    cli.showOne(view, await ask(cli, argument));
}

/** How people type this command where they are: `./muster` in the folder of a clone. */
export function commandName(): string {
  const ownLauncher = join(process.cwd(), 'tools', 'launch', 'muster.js');
  return process.argv[1] === ownLauncher ? './muster' : 'muster';
}
