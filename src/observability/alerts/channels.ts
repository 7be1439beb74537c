import { type ChildProcess, spawn } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { readFile, stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { type Config, commandOf, listOf } from '../../platform/config/model/config.ts';
import type { SettingKey } from '../../platform/config/model/settings.ts';
import type { AlertMessage } from './model/alert.ts';
import type { AlertChannel } from './ports.ts';

/** The channels that the settings name. Rejects with INVALID_CONFIG. */
export async function alertChannels(
  config: Config,
  clock: Clock,
  env: Readonly<Record<string, string | undefined>>,
): Promise<readonly AlertChannel[]> {
  const channels: AlertChannel[] = [];
  const { text: url } = config['alerts.webhook'];
  if (url !== null) {
    const secret = await secretOf(config, 'alerts.webhook_secret_file');
    channels.push(createWebhookChannel({ url, secret, clock }));
  }
  const { text: topic } = config['alerts.ntfy'];
  if (topic !== null) channels.push(createNtfyChannel(topic));
  const to = listOf(config, 'alerts.email_to');
  const [first] = to;
  if (first !== undefined) {
    const { text: server } = config['alerts.smtp'];
    if (server === null) throw withoutServer();
    const password = await secretOf(config, 'alerts.smtp_password_file');
    const from = config['alerts.email_from'].text ?? first;
    channels.push(createEmailChannel({ server, password, from, to }));
  }
  const command = commandOf(config, 'alerts.command');
  if (command.length > 0) channels.push(createCommandChannel({ command, env }));
  return channels;
}

/** The first line of the file; null: none is set. */
async function secretOf(config: Config, key: SettingKey): Promise<string | null> {
  const { text: path, origin } = config[key];
  if (path === null) return null;
  const secret = await readSecret(path, origin);
  if (secret !== '') return secret;
  throw new MusterError('INVALID_CONFIG', `the first line of ${path} is empty`, {
    details: `${key}, ${origin}`,
  });
}

async function readSecret(path: string, origin: string): Promise<string> {
  try {
    const { mode } = await stat(path);
    if ((mode & 0o077) !== 0) throw new Error(`others may read it: chmod 600 ${path}`);
    return (await readFile(path, 'utf8')).split('\n', 1)[0]?.trim() ?? '';
  } catch (error) {
    const details = error instanceof Error ? error.message : toMusterError(error).message;
    throw new MusterError('INVALID_CONFIG', `the secret in ${path} cannot be used`, {
      details: `${origin}: ${details}`,
      suggestion: 'it must be a file that only the user of muster may read',
      cause: error,
    });
  }
}

function withoutServer(): MusterError {
  return new MusterError('INVALID_CONFIG', 'there is no mail server for alerts', {
    details: 'alerts.email_to is set, alerts.smtp is not',
    suggestion: 'set alerts.smtp, e.g. to smtps://USER@HOST:465',
  });
}

const runMs = 30_000;
const stderrBytesMax = 2048;
/** All that a program of ours is told of its surroundings: what the daemon was started with may be secret. */
const environmentNames = ['PATH', 'HOME', 'LANG', 'TZ', 'USER'];

interface CommandOptions {
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** That of the daemon. */
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** Starts a program, without a shell, for every message: the message is its stdin, as JSON. */
export function createCommandChannel({ command, env }: CommandOptions): AlertChannel {
  const [program = '', ...args] = command;
  return {
    name: 'command',
    target: basename(program),
    async send(message, signal) {
      const child = spawn(program, args, {
        cwd: '/',
        env: environment(env),
        stdio: ['pipe', 'ignore', 'pipe'],
        // A group of its own, so that what it starts ends with it.
        detached: true,
      });
      const end = () => endGroup(child.pid);
      const patience = AbortSignal.any([signal, AbortSignal.timeout(runMs)]);
      patience.addEventListener('abort', end, { once: true });
      try {
        const stderr = firstBytes(child.stderr);
        // A program that does not read is none the worse for it.
        child.stdin.on('error', () => {});
        child.stdin.end(`${JSON.stringify(message)}\n`);
        const ending = await endingOf(child);
        if (ending !== null) throw failure(ending, stderr());
      } catch (error) {
        if (error instanceof MusterError) throw error;
        const details = error instanceof Error ? error.message : String(error);
        throw new MusterError('UNAVAILABLE', 'the command for alerts cannot be started', {
          details,
          cause: error,
        });
      } finally {
        patience.removeEventListener('abort', end);
        child.stderr.destroy();
      }
    },
  };
}

/** Null: it did what it should. It counts that it exits: what it leaves behind may hold its output open. */
async function endingOf(child: ChildProcess): Promise<string | null> {
  return await new Promise((resolve, reject) => {
    child.once('error', reject);
    child.once('exit', (code, killedBy) => {
      resolve(code === 0 ? null : (killedBy ?? `exit code ${code}`));
    });
  });
}

function environment(all: CommandOptions['env']): Record<string, string> {
  const entries = environmentNames.map((name) => [name, all[name]] as const);
  return Object.fromEntries(
    entries.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])),
  );
}

function firstBytes(stream: NodeJS.ReadableStream): () => string {
  let text = '';
  stream.on('data', (chunk: Buffer) => {
    if (text.length < stderrBytesMax) text += chunk.toString('utf8');
  });
  return () => text.slice(0, stderrBytesMax).trim();
}

function endGroup(pid: number | undefined): void {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL');
  } catch {
    // It has ended by itself.
  }
}

function failure(how: string, stderr: string): MusterError {
  return new MusterError('UNAVAILABLE', 'the command for alerts failed', {
    details: stderr === '' ? how : `${how}: ${stderr}`,
  });
}

const answerMs = 15_000;
const answerTextMax = 200;

interface WebhookOptions {
  /** `http:` or `https:`. It may hold a secret, and is shown only as far as its host. */
  readonly url: string;
  /** Null: messages are not signed. */
  readonly secret: string | null;
  readonly clock: Clock;
}

/**
 * Posts messages as JSON, with their text once more as `text` and `content`, where Slack, Mattermost and
 * Discord look for it. With a secret, `X-Muster-Signature` is `sha256=` and the HMAC in hex of
 * `X-Muster-Timestamp` (seconds), a dot, and the body.
 */
export function createWebhookChannel({ url, secret, clock }: WebhookOptions): AlertChannel {
  const { protocol, host } = new URL(url);
  return {
    name: 'webhook',
    target: `${protocol}//${host}`,
    async send(message, signal) {
      const body = bodyOf(message);
      const response = await post(url, {
        method: 'POST',
        body,
        headers: { ...plainHeaders, ...(secret !== null && signature(secret, body, clock)) },
        // What is told is for this address; where another one leads, nobody has agreed to.
        redirect: 'manual',
        signal: AbortSignal.any([signal, AbortSignal.timeout(answerMs)]),
      });
      if (!response.ok) throw await refusal(response);
      await response.body?.cancel();
    },
  };
}

/** Posts the text to a topic of ntfy, with the title in a header. */
export function createNtfyChannel(url: string): AlertChannel {
  const { protocol, host } = new URL(url);
  return {
    name: 'ntfy',
    target: `${protocol}//${host}`,
    async send({ title, text, console: click }, signal) {
      // A header has room for ASCII only (RFC 2047).
      const encoded = `=?UTF-8?B?${Buffer.from(title.slice(0, ntfyTitleMax)).toString('base64')}?=`;
      const response = await post(url, {
        method: 'POST',
        body: text.slice(0, ntfyTextMax),
        headers: { 'user-agent': 'muster-alerts', title: encoded, click },
        redirect: 'manual',
        signal: AbortSignal.any([signal, AbortSignal.timeout(answerMs)]),
      });
      if (!response.ok) throw await refusal(response);
      await response.body?.cancel();
    },
  };
}

/** Longer texts become attachments there. */
const ntfyTextMax = 1300;
const ntfyTitleMax = 200;

const plainHeaders = { 'content-type': 'application/json', 'user-agent': 'muster-alerts' };

function bodyOf(message: AlertMessage): string {
  const text = `${message.title}\n${message.text}`;
  // Discord takes no more.
  return JSON.stringify({ ...message, text, content: text.slice(0, 2000) });
}

function signature(secret: string, body: string, clock: Clock): Record<string, string> {
  const timestamp = String(Math.floor(clock.wallNow() / 1000));
  const hmac = createHmac('sha256', secret).update(`${timestamp}.${body}`).digest('hex');
  return { 'x-muster-timestamp': timestamp, 'x-muster-signature': `sha256=${hmac}` };
}

/** `fetch` hides why it failed behind its own error. */
async function post(url: string, init: RequestInit): Promise<Response> {
  try {
    return await fetch(url, init);
  } catch (error) {
    if (error instanceof DOMException && error.name === 'TimeoutError') {
      throw new MusterError('TIMEOUT', 'the webhook did not answer in time', {
        details: `within ${answerMs / 1000} s`,
        cause: error,
      });
    }
    const behind = error instanceof Error && error.cause !== undefined ? error.cause : error;
    const { message, details = '' } = toMusterError(behind);
    throw new MusterError('UNAVAILABLE', 'the webhook cannot be reached', {
      details: `${message}: ${details}`,
      cause: error,
    });
  }
}

async function refusal(response: Response): Promise<MusterError> {
  const { status } = response;
  if (status >= 300 && status < 400) {
    await response.body?.cancel();
    return new MusterError('UNAVAILABLE', 'the webhook redirects elsewhere', {
      details: `it answered ${status}`,
      suggestion: 'set the address that it redirects to',
    });
  }
  return new MusterError('UNAVAILABLE', 'the webhook refused the message', {
    details: `it answered ${status}: ${await beginning(response)}`,
  });
}

/** The first words of an answer, however long it is. */
async function beginning(response: Response): Promise<string> {
  try {
    const body: AsyncIterable<Uint8Array> | null = response.body;
    for await (const bytes of body ?? []) {
      return new TextDecoder().decode(bytes).slice(0, answerTextMax);
    }
  } catch {
    // That it was refused is what counts.
  }
  return '';
}

const connectMs = 15_000;
const silenceMs = 30_000;
/** All of it: a server that says a little now and then is never silent. */
const mailMs = 120_000;

interface EmailOptions {
  /** `smtp://user@host:587`, which begins TLS where the server can, or `smtps://user@host:465`. */
  readonly server: string;
  /** Null: the server wants none. */
  readonly password: string | null;
  readonly from: string;
  readonly to: readonly string[];
}

/** Sends messages as plain e-mails. A password is never sent without TLS but to this machine. */
export function createEmailChannel({ server, password, from, to }: EmailOptions): AlertChannel {
  const { protocol, hostname, port, username } = new URL(server);
  const isTls = protocol === 'smtps:';
  const host = hostname.replace(/^\[|\]$/g, '');
  const isHere = host === 'localhost' || host.startsWith('127.') || host === '::1';
  return {
    name: 'email',
    target: `${to.join(', ')} by ${hostname}`,
    async send(message, signal) {
      // Loaded when there is something to send.
      const { createTransport } = await import('nodemailer');
      const transport = createTransport({
        host,
        port: Number(port || (isTls ? 465 : 587)),
        secure: isTls,
        requireTLS: password !== null && !isHere,
        ...(password !== null && { auth: { user: decodeURIComponent(username), pass: password } }),
        connectionTimeout: connectMs,
        greetingTimeout: connectMs,
        socketTimeout: silenceMs,
        disableFileAccess: true,
        disableUrlAccess: true,
      });
      const patience = AbortSignal.any([signal, AbortSignal.timeout(mailMs)]);
      try {
        await transport.sendMail({ from, to: [...to], ...mailOf(message), signal: patience });
      } catch (error) {
        throw new MusterError('UNAVAILABLE', 'the e-mail could not be sent', {
          details: error instanceof Error ? error.message : String(error),
          cause: error,
        });
      } finally {
        transport.close();
      }
    },
  };
}

function mailOf({ title, text }: AlertMessage) {
  return {
    subject: title,
    text: `${text}\n`,
    // So that no machine answers it.
    headers: { 'Auto-Submitted': 'auto-generated' },
  };
}
