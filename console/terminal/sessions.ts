/** Web terminal sessions: the Muster CLI, and interactive shells in tasks or on nodes. */

import { signal } from '@preact/signals';
import { readSse } from '../../src/client/sse.ts';
import { translateCommand } from '../../src/interfaces/compat/retire-cluster/model/command.ts';
import { splitWords } from '../../src/lib/command-text.ts';
import { ApiError, call, isSignedOut, toApiError } from '../api/api.ts';
import { savedHistory, saveHistory } from '../api/session.ts';
import { fetchWithProof, withProof } from '../api/session-proof.ts';
import {
  afterSubmit,
  insertText,
  type Line,
  linesOfPaste,
  newLine,
  pressKey,
} from '../model/line-editor.ts';
import type { ThemeName } from '../model/terminal-themes.ts';
import { Screen } from './screen.ts';

/**
 * Maximum number of open shells, because each one keeps a process running on its node. Beyond this
 * limit, the least recently viewed shell is closed.
 */
const shellsMax = 4;
const cliKey = JSON.stringify(null);

/** A screen and its session. Both stay alive while the user is on other pages. */
export class TerminalSession {
  readonly screen: Screen;
  /** Whether the shell has exited. */
  readonly hasExited = signal(false);
  /** Called when the user exits the CLI with Ctrl-D, so that the view can close. */
  onLeave: () => void = () => {};
  readonly #session: CommandSession | ShellSession;

  /** @param target The task or node to open a shell in; null for the Muster CLI. */
  constructor(screen: Screen, target: ShellTarget | null) {
    this.screen = screen;
    this.#session =
      target === null
        ? new CommandSession(screen, () => this.onLeave())
        : new ShellSession(screen, target, () => {
            this.hasExited.value = true;
          });
  }

  dispose(): void {
    this.#session.dispose();
    this.screen.dispose();
  }
}

/** Open terminals by target, least recently viewed first. */
const terminals = new Map<string, TerminalSession>();

/** Shows the target's existing terminal in `container`, or opens a new one if none is running. */
export function openTerminal(
  container: HTMLElement,
  target: ShellTarget | null,
  { title, theme }: { readonly title: string; readonly theme: ThemeName },
): TerminalSession {
  const key = JSON.stringify(target);
  const existing = terminals.get(key);
  if (existing?.hasExited.value === false) {
    existing.screen.showIn(container);
    terminals.delete(key);
    terminals.set(key, existing);
    return existing;
  }
  closeTerminal(key);
  const opened = new TerminalSession(new Screen(container, theme, title), target);
  terminals.set(key, opened);
  const shells = [...terminals.keys()].filter((one) => one !== cliKey);
  for (const evicted of shells.slice(0, -shellsMax)) closeTerminal(evicted);
  return opened;
}

function closeTerminal(key: string): void {
  terminals.get(key)?.dispose();
  terminals.delete(key);
}

export type ShellTarget = { readonly task: string } | { readonly node: string };

/**
 * Input is sent in chunks of this size, so that a large paste stays within the server's message
 * limit.
 */
const chunkBytes = 64 << 10;

interface ControlMessage {
  readonly type?: unknown;
  readonly exit_code?: unknown;
  readonly message?: unknown;
  readonly details?: unknown;
  readonly suggestion?: unknown;
}

function describeExit(exitCode: unknown): string {
  return typeof exitCode === 'number' ? `exited with code ${exitCode}` : 'terminated by a signal';
}

/** Connects a screen to a remote shell over a WebSocket. */
class ShellSession {
  readonly #screen: Screen;
  readonly #socket: WebSocket;
  #writes: Promise<void> = Promise.resolve();
  #closeReason: string | null = null;
  /** Input that is buffered until the socket opens. */
  #pendingInput: (string | Uint8Array<ArrayBuffer>)[] = [];

  constructor(screen: Screen, target: ShellTarget, onEnd: () => void) {
    this.#screen = screen;
    const size = { columns: String(screen.columns), rows: String(screen.rows) };
    const query = new URLSearchParams({ ...target, ...size });
    this.#socket = new WebSocket(withProof(`wss://${window.location.host}/api/v1/attach?${query}`));
    this.#socket.binaryType = 'arraybuffer';
    this.#socket.addEventListener('message', ({ data }: MessageEvent<unknown>) =>
      this.#onMessage(data),
    );
    this.#socket.addEventListener('open', () => {
      for (const data of this.#pendingInput.splice(0)) this.#send(data);
    });
    this.#socket.addEventListener('close', () => {
      this.#show(
        `\r\n[${this.#closeReason ?? 'connection refused or lost; check your role in Settings'}]\r\n`,
      );
      onEnd();
    });
    screen.onInput((input) => this.#type(input));
    screen.onResize(() => {
      const { columns, rows } = screen;
      this.#send(JSON.stringify({ type: 'resize', columns, rows }));
    });
  }

  /** Closes the connection, which ends the shell. */
  dispose(): void {
    this.#socket.close();
  }

  #type(input: string): void {
    const bytes = new TextEncoder().encode(input);
    for (let at = 0; at < bytes.length; at += chunkBytes) {
      this.#send(bytes.slice(at, at + chunkBytes));
    }
  }

  #send(data: string | Uint8Array<ArrayBuffer>): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(data);
    else if (this.#socket.readyState === WebSocket.CONNECTING) this.#pendingInput.push(data);
  }

  #onMessage(data: unknown): void {
    if (data instanceof ArrayBuffer) return this.#show(new Uint8Array(data));
    // Text frames are JSON objects. The type of each field is checked before use.
    const control = JSON.parse(String(data)) as ControlMessage;
    if (control.type === 'exit') this.#closeReason = describeExit(control.exit_code);
    if (control.type !== 'error') return;
    const messages = [control.message, control.details, control.suggestion];
    this.#closeReason = messages.filter((part) => typeof part === 'string').join('; ');
  }

  #show(data: string | Uint8Array): void {
    this.#writes = this.#writes.then(() => this.#screen.write(data));
  }
}

const prompt = 'muster> ';
const welcome =
  'Muster CLI. Type help to list commands. Tab completes, Ctrl-R searches history, Ctrl-C interrupts.\r\n';

/** An interactive prompt that runs Muster CLI commands through the API. */
class CommandSession {
  readonly #screen: Screen;
  readonly #onEnd: () => void;
  #line: Line;
  /** Number of screen rows that the current line occupies above the cursor. */
  #rowsAbove = 0;
  #running: AbortController | null = null;
  /** Serialises input handling. */
  #queue: Promise<void> = Promise.resolve();

  /** @param onEnd Called when the user presses Ctrl-D. */
  constructor(screen: Screen, onEnd: () => void) {
    this.#screen = screen;
    this.#onEnd = onEnd;
    this.#line = newLine(savedHistory());
    screen.copyAndPasteWithCtrl();
    screen.onInput((input) => this.#onInput(input));
    screen.onResize(() => {
      if (this.#running === null) this.#enqueue(() => this.#draw());
    });
    this.#enqueue(async () => {
      await screen.write(welcome);
      await this.#draw();
    });
  }

  dispose(): void {
    this.#running?.abort();
  }

  #onInput(input: string): void {
    // As in a shell, keys wait for the running command, and Ctrl-C discards them.
    const running = this.#running;
    if (running !== null && input === '\x03') return running.abort();
    const waitsFor = running?.signal.aborted ? null : running;
    this.#enqueue(async () => {
      if (!waitsFor?.signal.aborted) await this.#press(input);
    });
  }

  #enqueue(work: () => Promise<void>): void {
    this.#queue = this.#queue.then(work).catch(() => undefined);
  }

  async #press(input: string): Promise<void> {
    const outcome = pressKey(this.#line, input);
    const before = this.#line;
    this.#line = outcome.line;
    switch (outcome.kind) {
      case 'edit':
        if (linesOfPaste(input).length > 1) {
          await this.#screen.write(
            '\r\nOnly the first line was pasted. Paste one command at a time.\r\n',
          );
          this.#rowsAbove = 0;
        }
        return await this.#draw();
      case 'submit':
        return await this.#submit(outcome.text);
      case 'cancel':
        await this.#screen.write('^C\r\n');
        this.#rowsAbove = 0;
        return await this.#draw();
      case 'clear':
        await this.#screen.write('\x1b[2J\x1b[3J\x1b[H');
        this.#rowsAbove = 0;
        return await this.#draw();
      case 'complete':
        return await this.#complete(before);
      case 'end':
        return this.#onEnd();
    }
  }

  async #submit(text: string): Promise<void> {
    this.#line = afterSubmit(this.#line, text);
    saveHistory(this.#line.history);
    await this.#screen.write('\r\n');
    this.#rowsAbove = 0;
    const split = splitWords(text);
    if (split === null) await this.#screen.write('unterminated quote\r\n');
    else if (split[0] === 'clear') await this.#screen.write('\x1b[2J\x1b[3J\x1b[H');
    else if (split.length > 0) await this.#run(split);
    await this.#draw();
  }

  async #run(words: readonly string[]): Promise<void> {
    const running = new AbortController();
    this.#running = running;
    const argv = translateCommand(words);
    const print = (text: string) => this.#screen.write(text.replaceAll(/\r?\n/g, '\r\n'));
    try {
      const exitCode = await runCommand(argv, this.#screen.columns, print, running.signal);
      await this.#screen.recover();
      if (exitCode !== 0) await this.#screen.write(`\x1b[2m(exit code ${exitCode})\x1b[0m\r\n`);
    } catch (error) {
      await this.#screen.recover();
      const { message, suggestion } = toApiError(error);
      if (running.signal.aborted) await this.#screen.write('^C\r\n');
      else await print(`${message}\n${suggestion === null ? '' : `${suggestion}\n`}`);
    } finally {
      this.#running = null;
    }
  }

  /** Inserts the common prefix of the completions, or lists them if that would add nothing. */
  async #complete(line: Line): Promise<void> {
    const split = splitWords(line.text.slice(0, line.cursor));
    if (split === null) return;
    const isNewWord = line.cursor === 0 || /\s$/.test(line.text.slice(0, line.cursor));
    const words = isNewWord ? [...split, ''] : split;
    const current = words.at(-1) ?? '';
    const all = await completions(words[0] === 'muster' ? words.slice(1) : words).catch(() => []);
    const candidates = all.filter((word) => word.startsWith(current));
    const common = commonPrefix(candidates).slice(current.length);
    if (common !== '' || candidates.length === 1) {
      this.#line = insertText(line, common + (candidates.length === 1 ? ' ' : ''));
    } else if (candidates.length > 1) {
      await this.#screen.write(`\r\n${candidates.join('  ')}\r\n`);
      this.#rowsAbove = 0;
    }
    await this.#draw();
  }

  /** Redraws the line in place and positions the cursor. */
  async #draw(): Promise<void> {
    const { text, cursor, search } = this.#line;
    const { columns } = this.#screen;
    const prefix = search === null ? prompt : `(search: ${search}) `;
    const rowOf = (length: number) => Math.floor(length / columns);
    const end = prefix.length + text.length;
    const at = prefix.length + cursor;
    const up = this.#rowsAbove > 0 ? `\x1b[${this.#rowsAbove}A` : '';
    // Terminals defer wrapping at the last column, so print one more character to force it.
    const drawn = `\r${up}\x1b[J${prefix}${text}${end % columns === 0 ? ' \r' : ''}`;
    const back = rowOf(end) - rowOf(at);
    const move = `${back > 0 ? `\x1b[${back}A` : ''}\r${at % columns > 0 ? `\x1b[${at % columns}C` : ''}`;
    this.#rowsAbove = rowOf(at);
    await this.#screen.write(drawn + move);
  }
}

function commonPrefix(words: readonly string[]): string {
  const [first = ''] = words;
  let length = first.length;
  for (const word of words) {
    while (!word.startsWith(first.slice(0, length))) length -= 1;
  }
  return first.slice(0, length);
}

interface OutputEvent {
  readonly stream: 'stdout' | 'stderr';
  readonly text: string;
}

/** Runs a CLI command and resolves with its exit code. Rejects with ApiError, or when aborted. */
async function runCommand(
  argv: readonly string[],
  columns: number,
  print: (text: string) => Promise<void>,
  abort: AbortSignal,
): Promise<number> {
  const response = await fetchWithProof('/api/v1/commands', {
    method: 'POST',
    headers: { accept: 'text/event-stream', 'content-type': 'application/json' },
    body: JSON.stringify({ argv, columns }),
    signal: abort,
  });
  if (!response.ok || response.body === null) throw await responseError(response);
  // ReadableStream is async-iterable in browsers, but not in all DOM typings.
  const chunks = response.body as unknown as AsyncIterable<Uint8Array>;
  for await (const { event, data } of readSse(chunks)) {
    // Event payloads follow the API schema.
    if (event === 'output') await print((JSON.parse(data) as OutputEvent).text);
    // Event payloads follow the API schema.
    if (event === 'exit') return (JSON.parse(data) as { exit_code: number }).exit_code;
  }
  throw new ApiError({
    error_code: 'UNAVAILABLE',
    message: 'connection lost',
    details: null,
    suggestion: 'the command may still be running or may have completed',
  });
}

/** Returns the completions for the last word. */
async function completions(words: readonly string[]): Promise<readonly string[]> {
  const body = { argv: ['__complete', '--', ...words] };
  const { stdout } = await call<{ readonly stdout: string }>('POST', '/commands', { body });
  return stdout
    .split('\n')
    .map((line) => line.split('\t', 1)[0] ?? '')
    .filter((word) => word !== '' && word !== ':files');
}

async function responseError(response: Response): Promise<ApiError> {
  if (response.status === 401) isSignedOut.value = true;
  const payload: unknown = await response.json().catch(() => null);
  // The API server's error responses are error envelopes.
  const error = payload as ConstructorParameters<typeof ApiError>[0] | null;
  return new ApiError(
    error ?? {
      error_code: 'UNAVAILABLE',
      message: `request failed with HTTP status ${response.status}`,
      details: null,
      suggestion: null,
    },
  );
}
