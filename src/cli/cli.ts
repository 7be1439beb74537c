/** The `Cli` object that every command handler receives. */
import { join, resolve } from 'node:path';
import type { OutputOf, Route } from '../client/api.ts';
import type { ConnectOptions } from '../client/connect.ts';
import type { MusterClient } from '../client/muster-client.ts';
import type { Arguments } from '../client/request-builder.ts';
import { musterHome, nodeSocketPath } from '../lib/data-directory.ts';
import { errorText, MusterError } from '../lib/errors.ts';
import { printable, withoutControls } from '../lib/printable.ts';
import type { DaemonCode } from './daemon/daemon-code.ts';
import type { CliContext, Environment, RemoteCaller } from './environment.ts';
import { Output, type Paint, painter } from './output.ts';
import type { View } from './render/column.ts';

export const formats = ['table', 'json', 'csv', 'tsv'] as const;
export type Format = (typeof formats)[number];

/** Failures that are closer together than this belong to one outage, which is reported once. */
const outageGapMs = 30_000;

/** Flags that every command accepts. */
export interface GlobalOptions {
  readonly format: Format;
  readonly quiet: boolean;
  readonly color: boolean;
  /** Name of a saved cluster (see `muster login`). Absent selects the default. */
  readonly cluster?: string;
  /** A template as in Docker's `--format`, which is applied to the JSON output. */
  readonly template?: string;
  /** After `muster compose`, a name can refer only to a service of the project. */
  readonly isCompose?: boolean;
  /** After `muster docker`, the project of the working directory has no effect. */
  readonly isDocker?: boolean;
  /** What the command still waits for with `-d`, if it was typed as Compose's `up`. */
  readonly upGoal?: 'ready' | 'started';
  /** The command line without the executable name, for hints that repeat it. */
  readonly argv?: readonly string[];
}

/** A command's environment, API client and output helpers. */
export class Cli {
  readonly env: Environment;
  readonly format: Format;
  readonly quiet: boolean;
  readonly out: Output;
  readonly err: Output;
  readonly paint: Paint;
  readonly cluster: string | undefined;
  readonly template: string | undefined;
  readonly isCompose: boolean;
  readonly isDocker: boolean;
  readonly upGoal: GlobalOptions['upGoal'];
  readonly argv: readonly string[];
  /**
   * Set if the daemon runs this command on behalf of a remote client. Null if the command runs in
   * the user's own process.
   */
  readonly remoteCaller: RemoteCaller | null;
  /** Undefined unless the command runs in the user's own process. */
  readonly openHandover: DaemonCode['openHandover'];
  readonly #daemonCode: DaemonCode | null;
  #remote: MusterClient | undefined;
  #local: MusterClient | undefined;

  constructor(
    { env, stdout, stderr, remoteCaller, daemonCode }: CliContext,
    options: GlobalOptions,
  ) {
    this.env = env;
    this.#daemonCode = daemonCode;
    this.openHandover = daemonCode?.openHandover;
    this.remoteCaller = remoteCaller;
    this.format = options.format;
    this.quiet = options.quiet;
    this.isCompose = options.isCompose ?? false;
    this.isDocker = options.isDocker ?? false;
    this.upGoal = options.upGoal;
    this.argv = options.argv ?? [];
    this.template = options.template;
    this.cluster = options.cluster;
    // https://no-color.org: any non-empty value disables colour.
    const color = options.color && !env['NO_COLOR'] && env['TERM'] !== 'dumb';
    this.out = new Output(stdout, color);
    this.err = new Output(stderr, color);
    this.paint = painter(this.out);
  }

  /** Absolute path of the local node's data directory. */
  get home(): string {
    return resolve(musterHome(this.env, process.getuid?.()));
  }

  /**
   * The functions that start, restore or inspect a local node. Throws PERMISSION_DENIED if the
   * command came from a remote client.
   */
  get daemonCode(): DaemonCode {
    if (this.#daemonCode !== null) return this.#daemonCode;
    throw new MusterError('PERMISSION_DENIED', 'this command can only be run locally on the node');
  }

  get socketPath(): string {
    return nodeSocketPath(this.home);
  }

  /** Whether commands go to the cluster of the caller's own node, which `localClient` reaches. */
  async isLocal(): Promise<boolean> {
    if (this.remoteCaller !== null || this.cluster !== undefined || this.env['MUSTER_SERVER'])
      return false;
    const { findLocalNode } = await import('../client/local-node.ts');
    const node = findLocalNode(this.env, process.getuid?.());
    return node ? node.isOwn : 'socketPath' in (await this.#defaultOptions());
  }

  async #defaultOptions(): Promise<ConnectOptions> {
    const { defaultConnectOptions: usualOptions } = await import('../client/connect.ts');
    return usualOptions(this.env, process.getuid?.(), this.cluster);
  }

  /** Returns the cached client for the target cluster, which `defaultConnectOptions` selects. */
  async client(): Promise<MusterClient> {
    if (this.remoteCaller !== null) return this.#remoteCallerClient(this.remoteCaller);
    const options = await this.#defaultOptions();
    const { connect } = await import('../client/connect.ts');
    let hasReportedLimit = false;
    const onRateLimit = (cause: MusterError) => {
      if (!hasReportedLimit) void this.note(`waiting: ${errorText(cause)}`).catch(() => {});
      hasReportedLimit = true;
    };
    let lastProgress = '';
    const onPreparing = (progress: string) => {
      if (progress !== lastProgress) void this.note(progress).catch(() => {});
      lastProgress = progress;
    };
    let lastOutageMs = Number.NEGATIVE_INFINITY;
    const onOutage = ({ message }: MusterError) => {
      if (performance.now() - lastOutageMs > outageGapMs)
        void this.note(`muster: ${printable(message)}; reconnecting …`).catch(() => {});
      lastOutageMs = performance.now();
    };
    this.#remote ??= await connect({ ...options, onRateLimit, onPreparing, onOutage });
    return this.#remote;
  }

  /** Calls one API endpoint; see `MusterClient.request`. */
  async request<R extends Route>(route: R, ...input: Arguments<R>): Promise<OutputOf<R>> {
    return await (await this.client()).request(route, ...input);
  }

  async #remoteCallerClient({ connect: open }: RemoteCaller): Promise<MusterClient> {
    const { connectOver } = await import('../client/connect.ts');
    this.#remote ??= connectOver(open);
    return this.#remote;
  }

  /** Returns a client for the local node, without any login or API key. */
  async localClient(): Promise<MusterClient> {
    if (this.cluster !== undefined) {
      throw new MusterError('INVALID_ARGUMENT', 'this command applies only to the local node', {
        suggestion: `omit --cluster ${this.cluster}`,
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
   * Prints a list in the selected format, or one ID per line with `--quiet`.
   * @param empty Message shown instead of an empty table.
   */
  async showList<Row>(view: View<Row>, rows: readonly Row[], empty: string): Promise<void> {
    if (this.quiet) return this.out.write(rows.map((row) => `${view.id(row)}\n`).join(''));
    if (this.format === 'table' && rows.length === 0) return this.note(empty);
    await this.out.write(await this.#render(view, rows, rows));
  }

  /** Prints one item in the selected format, or its ID with `--quiet`. */
  async showOne<Row>(view: View<Row>, row: Row): Promise<void> {
    if (this.quiet) return this.out.write(`${view.id(row)}\n`);
    if (this.format !== 'table') return this.out.write(await this.#render(view, [row], row));
    const { renderFields } = await import('./render/table.ts');
    const { paint } = this;
    const columns = view.columns.filter((it) => !view.omitsEmptyFields || it.value(row) !== null);
    await this.out.write(renderFields(columns, row, { paint, width: this.out.columns }));
  }

  /** False if a script reads the output, with `--quiet` or `--format`. */
  get isForPeople(): boolean {
    return this.format === 'table' && !this.quiet;
  }

  /** Reports a change. A person gets the sentence on stderr, and a script gets the changed item. */
  async showChange<Row>(view: View<Row>, row: Row, sentence: string): Promise<void> {
    await (this.isForPeople ? this.note(printable(sentence)) : this.showOne(view, row));
  }

  /** Like `showChange`, for a command that gives scripts a list. */
  async showChanges<Row>(view: View<Row>, rows: readonly Row[], sentence: string): Promise<void> {
    await (this.isForPeople ? this.note(printable(sentence)) : this.showList(view, rows, ''));
  }

  /** Prints a message to stderr, unless `--quiet` is set. It can have lines, tabs and colours. */
  async note(text: string): Promise<void> {
    if (!this.quiet) await this.err.write(`${withoutControls(text)}\n`);
  }

  /** Prints `data` as JSON. */
  async writeJson(data: unknown): Promise<void> {
    await this.out.write(await this.#renderJson(data));
  }

  async #renderJson(data: unknown): Promise<string> {
    if (this.template === undefined) return (await import('./render/json.ts')).renderJson(data);
    return (await import('./render/template.ts')).renderTemplate(this.template, [data].flat());
  }

  async #render<Row>({ columns }: View<Row>, rows: readonly Row[], data: unknown): Promise<string> {
    if (this.format === 'json') return await this.#renderJson(data);
    if (this.format === 'table') {
      const { renderTable } = await import('./render/table.ts');
      return renderTable(columns, rows, { paint: this.paint, width: this.out.columns });
    }
    const { renderCsv, renderTsv } = await import('./render/csv.ts');
    return this.format === 'csv' ? renderCsv(columns, rows) : renderTsv(columns, rows);
  }
}

/** Creates a handler that fetches a list and prints it with `Cli.showList`. */
export function listing<Row>(
  view: View<Row>,
  read: (cli: Cli) => Promise<readonly Row[]>,
  empty: string,
) {
  return async (cli: Cli): Promise<void> => cli.showList(view, await read(cli), empty);
}

/** Creates a handler that makes one request with the command's argument and prints the response. */
export function showing<Row>(
  view: View<Row>,
  fetchRow: (cli: Cli, argument: string) => Promise<Row>,
) {
  return async (cli: Cli, [argument = '']: readonly string[]): Promise<void> =>
    cli.showOne(view, await fetchRow(cli, argument));
}

/** Like `showing`, for a request that changes the item. */
export function changing<Row>(
  view: View<Row>,
  change: (cli: Cli, argument: string) => Promise<Row>,
  describe: (row: Row) => string,
) {
  return async (cli: Cli, [argument = '']: readonly string[]): Promise<void> => {
    const row = await change(cli, argument);
    await cli.showChange(view, row, describe(row));
  };
}

/**
 * Returns the command as the user types it: `./muster` inside a source checkout, otherwise
 * `muster`.
 */
export function commandName(): string {
  const checkoutLauncher = join(process.cwd(), 'tools', 'launch', 'muster.js');
  const isLauncher =
    process.argv[1] === checkoutLauncher || process.env['MUSTER_COMMAND_NAME'] === './muster';
  return isLauncher ? './muster' : 'muster';
}
