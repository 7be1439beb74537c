/** Handler for `muster top`: the refresh loop and full-screen terminal handling. */
import { setTimeout as delay } from 'node:timers/promises';
import type { MusterClient } from '../../client/muster-client.ts';
import { toMusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { onInterrupt } from '../environment.ts';
import type { Output } from '../output.ts';
import { type TopData, topFrame } from './top-frame.ts';
import { applyTopKey, initialTopView, splitKeys, type TopSort, type TopView } from './top-view.ts';

const intervalDefaultMs = 2000;
const tasksMax = 1000;
/** Frame width when the output is not a terminal. */
const plainColumns = 120;

/** Shows a live view until the user quits, or a single snapshot if there is no terminal. */
export async function showTop(
  cli: Cli,
  _: readonly string[],
  options: { interval?: number; once?: boolean; sort?: TopSort; filter?: string },
): Promise<void> {
  const { interval = intervalDefaultMs, once = false, sort = 'name', filter = '' } = options;
  const view = { ...initialTopView, sort, filter };
  const client = await cli.client();
  const data = await readData(client);
  if (cli.format === 'json') {
    const { status, nodes, gpus, tasks } = data;
    return await cli.writeJson({ status, nodes, gpus, tasks });
  }
  const isLive = !once && cli.remoteCaller === null && cli.out.isTty && process.stdin.isTTY;
  if (isLive)
    return await new Top(cli, client, {
      data,
      view,
      intervalMs: interval,
    }).run();
  const size = { columns: cli.out.columns ?? plainColumns, lines: Number.POSITIVE_INFINITY };
  await cli.out.write(`${topFrame(data, view, size, cli.paint).join('\n')}\n`);
}

async function readData(client: MusterClient): Promise<TopData> {
  const [status, nodes, gpus, tasks] = await Promise.all([
    client.request('GET /status'),
    client.all('GET /nodes'),
    client.all('GET /gpus'),
    client.first('GET /tasks', { state: 'running,assigned' }, tasksMax),
  ]);
  return { status, nodes, gpus, tasks: tasks.items, at: Date.now(), problem: null };
}

interface TopStart {
  readonly data: TopData;
  readonly view: TopView;
  readonly intervalMs: number;
}

/** Refreshes and redraws until the user quits or a signal arrives. */
class Top {
  readonly #cli: Cli;
  readonly #client: MusterClient;
  readonly #intervalMs: number;
  readonly #ended = Promise.withResolvers<void>();
  #data: TopData;
  #view: TopView;
  #timer: NodeJS.Timeout | undefined;
  #isStopped = false;

  constructor(cli: Cli, client: MusterClient, { data, view, intervalMs }: TopStart) {
    this.#cli = cli;
    this.#client = client;
    this.#data = data;
    this.#view = view;
    this.#intervalMs = intervalMs;
  }

  async run(): Promise<void> {
    const screen = new Screen(this.#cli.out, {
      pressed: (key) => {
        const next = applyTopKey(this.#view, key);
        if (next === null) return this.#end();
        this.#view = next;
        this.#draw(screen);
      },
      resized: () => this.#draw(screen),
      ended: () => this.#end(),
    });
    try {
      this.#draw(screen);
      this.#scheduleRefresh(screen);
      await this.#ended.promise;
    } finally {
      this.#isStopped = true;
      clearTimeout(this.#timer);
      await screen.close();
    }
  }

  #end(): void {
    this.#isStopped = true;
    this.#ended.resolve();
  }

  #draw(screen: Screen): void {
    if (this.#isStopped) return;
    const frame = topFrame(this.#data, this.#view, screen.size, this.#cli.paint);
    screen.draw(frame).catch((error: unknown) => this.#ended.reject(error));
  }

  #scheduleRefresh(screen: Screen): void {
    if (this.#isStopped) return;
    this.#timer = setTimeout(() => {
      void this.#read().then(() => {
        this.#draw(screen);
        this.#scheduleRefresh(screen);
      });
    }, this.#intervalMs);
  }

  /** Fetches a new snapshot. Never rejects. */
  async #read(): Promise<void> {
    try {
      this.#data = await readData(this.#client);
    } catch (error) {
      // Keep showing the last snapshot, which helps to diagnose the outage.
      this.#data = { ...this.#data, problem: toMusterError(error).message };
    }
  }
}

const restoreTimeoutMs = 1000;
const alternateScreen = '\u001b[?1049h\u001b[?25l';
const normalScreen = '\u001b[?25h\u001b[?1049l';
const home = '\u001b[H';
const clearLine = '\u001b[K';
const clearBelow = '\u001b[J';

export interface ScreenHandlers {
  pressed(key: string): void;
  resized(): void;
  /** Called on a signal or at the end of input. */
  ended(): void;
}

/**
 * Takes over the terminal with the alternate screen, and restores it on `close` or process exit.
 */
export class Screen {
  readonly #out: Output;
  readonly #cleanups: (() => void)[] = [];

  constructor(out: Output, { pressed: onKey, resized, ended }: ScreenHandlers) {
    this.#out = out;
    const { stdin, stdout } = process;
    const onData = (text: string) => {
      for (const key of splitKeys(text)) onKey(key);
    };
    // Restore on any exit, or the terminal would be left without a cursor.
    const restore = () => stdout.write(normalScreen);
    process.once('exit', restore);
    stdout.on('resize', resized);
    stdin.setRawMode(true).setEncoding('utf8').on('data', onData).on('end', ended).resume();
    this.#cleanups.push(onInterrupt(null, ended), () => {
      stdin.off('data', onData).off('end', ended).setRawMode(false).pause();
      stdout.off('resize', resized);
      process.off('exit', restore);
    });
    void this.#out.write(alternateScreen).catch(ended);
  }

  get size(): { readonly columns: number; readonly lines: number } {
    const { columns, rows } = process.stdout;
    return { columns: columns || 80, lines: rows || 24 };
  }

  async draw(lines: readonly string[]): Promise<void> {
    const text = lines.map((line) => `${clearLine}${line}`).join('\n');
    await this.#out.write(`${home}${text}${clearBelow}`);
  }

  /** Restores the terminal after pending writes. Times out if output is suspended with Ctrl-S. */
  async close(): Promise<void> {
    const written = this.#out.write(normalScreen).catch(() => undefined);
    await Promise.race([written, delay(restoreTimeoutMs, undefined, { ref: false })]);
    for (const stop of this.#cleanups.splice(0)) stop();
  }
}
