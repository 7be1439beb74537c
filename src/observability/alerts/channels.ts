/** The notification channels for alerts: webhook, ntfy, e-mail and command. */

import type { ChildProcess } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { basename } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { AlertMessage } from './model/alert.ts';
import type { ChannelSettings } from './model/channel.ts';
import type { ChannelTransport } from './ports.ts';

export function createChannel(
  settings: ChannelSettings,
  clock: Clock,
  env: CommandOptions['env'],
): ChannelTransport {
  switch (settings.kind) {
    case 'webhook':
      return createWebhookChannel({ ...settings, clock });
    case 'ntfy':
      return createNtfyChannel(settings.url);
    case 'email':
      return createEmailChannel(settings);
    case 'command':
      return createCommandChannel({ ...settings, env });
  }
}

const commandTimeoutMs = 30_000;
const stderrBytesMax = 2048;
/**
 * The only variables passed to the command, because the daemon's environment may contain secrets.
 */
const environmentNames = ['PATH', 'HOME', 'LANG', 'TZ', 'USER'];

interface CommandOptions {
  /** The program and its arguments. */
  readonly command: readonly string[];
  /** The daemon's environment. */
  readonly env: Readonly<Record<string, string | undefined>>;
}

/**
 * Runs a command, without a shell, for each message. The command receives the message as JSON on
 * stdin.
 */
export function createCommandChannel({ command, env }: CommandOptions): ChannelTransport {
  const [program = '', ...args] = command;
  return {
    target: basename(program),
    async send(message, signal) {
      const child = startProgram(program, args, {
        cwd: '/',
        env: environment(env),
        stdio: ['pipe', 'ignore', 'pipe'],
        // Use a new process group, so that the command's children can be killed with it.
        detached: true,
      });
      const kill = () => killGroup(child.pid);
      const deadline = AbortSignal.any([signal, AbortSignal.timeout(commandTimeoutMs)]);
      deadline.addEventListener('abort', kill, { once: true });
      try {
        const stderr = firstBytes(child.stderr);
        // Ignore write errors, because the command is not required to read its input.
        child.stdin.on('error', () => {});
        child.stdin.end(`${JSON.stringify(message)}\n`);
        const exitFailure = await waitForExit(child);
        if (exitFailure !== null) throw failure(exitFailure, stderr());
      } catch (error) {
        if (error instanceof MusterError) throw error;
        const details = error instanceof Error ? error.message : String(error);
        throw new MusterError('UNAVAILABLE', 'cannot start the alert command', {
          details,
          cause: error,
        });
      } finally {
        deadline.removeEventListener('abort', kill);
        child.stderr.destroy();
      }
    },
  };
}

/**
 * Resolves with null on success, or with the signal or exit code. Waits for `exit` instead of
 * `close`, because a background process may keep the command's output open.
 */
async function waitForExit(child: ChildProcess): Promise<string | null> {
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

function killGroup(pid: number | undefined): void {
  try {
    if (pid !== undefined) process.kill(-pid, 'SIGKILL');
  } catch {
    // The process group has already exited.
  }
}

/** The error output may quote a credential, so it is only the cause, which is neither stored nor logged. */
function failure(how: string, stderr: string): MusterError {
  return new MusterError('UNAVAILABLE', 'the alert command failed', {
    details: how,
    cause: stderr,
  });
}

const responseTimeoutMs = 15_000;

interface WebhookOptions {
  /**
   * An `http:` or `https:` URL. It may contain a secret, so only its scheme and host are displayed.
   */
  readonly url: string;
  /** The HMAC key, or null to send unsigned messages. */
  readonly secret: string | null;
  readonly clock: Clock;
}

/**
 * Posts messages as JSON. The title and text are repeated in `text` and `content`, which Slack,
 * Mattermost and Discord read. With a secret, `X-Muster-Signature` is `sha256=` followed by the hex
 * HMAC of `X-Muster-Timestamp` (seconds), a dot and the body.
 */
export function createWebhookChannel({ url, secret, clock }: WebhookOptions): ChannelTransport {
  const { protocol, host } = new URL(url);
  return {
    target: `${protocol}//${host}`,
    async send(message, signal) {
      const body = bodyOf(message);
      const response = await post(url, {
        method: 'POST',
        body,
        headers: { ...plainHeaders, ...(secret !== null && signature(secret, body, clock)) },
        // Do not follow redirects: only the configured URL may receive alerts.
        redirect: 'manual',
        signal: AbortSignal.any([signal, AbortSignal.timeout(responseTimeoutMs)]),
      });
      await response.body?.cancel();
      if (!response.ok) throw responseError(response);
    },
  };
}

/** Posts the text to an ntfy topic, with the title in a header. */
export function createNtfyChannel(url: string): ChannelTransport {
  const { protocol, host } = new URL(url);
  return {
    target: `${protocol}//${host}`,
    async send({ title, text, console: click }, signal) {
      // Header values must be ASCII, so use an RFC 2047 encoded word.
      const encoded = `=?UTF-8?B?${Buffer.from(title.slice(0, ntfyTitleMax)).toString('base64')}?=`;
      const response = await post(url, {
        method: 'POST',
        body: text.slice(0, ntfyTextMax),
        headers: { 'user-agent': 'muster-alerts', title: encoded, click },
        redirect: 'manual',
        signal: AbortSignal.any([signal, AbortSignal.timeout(responseTimeoutMs)]),
      });
      await response.body?.cancel();
      if (!response.ok) throw responseError(response);
    },
  };
}

/** Longer texts are truncated, because ntfy would turn them into attachments. */
const ntfyTextMax = 1300;
const ntfyTitleMax = 200;

const plainHeaders = { 'content-type': 'application/json', 'user-agent': 'muster-alerts' };

/** A message contains users' text, such as task names, which must become neither a link nor a mention. */
function bodyOf(message: AlertMessage): string {
  // Mattermost has no escape for a mention, so a zero-width space separates it, and also a Markdown link.
  const plain = `${message.title}\n${message.text}`.replace(/(?<!\w)@(?=\w)|\](?=\()/g, '$&\u200b');
  return JSON.stringify({
    ...message,
    // Slack's own markup is in angle brackets.
    text: plain.replace(/&(?=(amp|lt|gt);)/g, '&amp;').replaceAll('<', '&lt;'),
    // Discord limits `content` to 2000 characters.
    content: plain.slice(0, 2000),
    allowed_mentions: { parse: [] },
  });
}

function signature(secret: string, body: string, clock: Clock): Record<string, string> {
  const timestamp = String(Math.floor(clock.wallNow() / 1000));
  const hmac = createHmac('sha256', secret).update(`${timestamp}.${body}`).digest('hex');
  return { 'x-muster-timestamp': timestamp, 'x-muster-signature': `sha256=${hmac}` };
}

/**
 * Calls `fetch` and reports the underlying cause of a failure, which `fetch` wraps in a generic
 * error.
 */
async function post(url: string, init: RequestInit): Promise<Response> {
  try {
    return await fetch(url, init);
  } catch (error) {
    if (error instanceof DOMException && error.name === 'TimeoutError') {
      throw new MusterError('TIMEOUT', 'the webhook request timed out', {
        details: `no response within ${responseTimeoutMs / 1000} s`,
        cause: error,
      });
    }
    const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new MusterError('UNAVAILABLE', 'the webhook cannot be reached', {
      // Some errors of `fetch` quote the URL.
      details: reason.replaceAll(/https?:\/\/\S+/g, new URL(url).origin),
    });
  }
}

/** Omits the response body, because an error page may quote the secret part of the URL. */
function responseError({ status }: Response): MusterError {
  if (status >= 300 && status < 400) {
    return new MusterError('UNAVAILABLE', 'the webhook responded with a redirect', {
      details: `HTTP ${status}`,
      suggestion: 'redirects are not followed; configure the final URL instead',
    });
  }
  return new MusterError('UNAVAILABLE', 'the webhook rejected the message', {
    details: `HTTP ${status}`,
  });
}

const connectTimeoutMs = 15_000;
const idleTimeoutMs = 30_000;
/** Overall deadline. A server that trickles data would never trigger the idle timeout. */
const mailTimeoutMs = 120_000;

interface EmailOptions {
  /** `smtp://user@host:587` (STARTTLS if the server offers it) or `smtps://user@host:465`. */
  readonly server: string;
  /** Null if the server requires no authentication. */
  readonly password: string | null;
  readonly from: string;
  readonly to: readonly string[];
}

/**
 * Sends messages as plain-text e-mail. Unless the server is on loopback, its certificate is verified, and a
 * password requires TLS.
 */
export function createEmailChannel({ server, password, from, to }: EmailOptions): ChannelTransport {
  const { protocol, hostname, port, username } = new URL(server);
  const isTls = protocol === 'smtps:';
  const host = hostname.replace(/^\[|\]$/g, '');
  const isLoopback = host === 'localhost' || /^127(\.\d+){3}$/.test(host) || host === '::1';
  return {
    target: `${to.join(', ')} via ${hostname}`,
    async send(message, signal) {
      // Load nodemailer lazily, because most daemons never send e-mail.
      const { createTransport } = await import('nodemailer');
      const transport = createTransport({
        host,
        port: Number(port || (isTls ? 465 : 587)),
        secure: isTls,
        requireTLS: password !== null && !isLoopback,
        // Postfix and Exim offer STARTTLS with a self-signed certificate by default.
        tls: { rejectUnauthorized: !isLoopback },
        ...(password !== null && { auth: { user: decodeURIComponent(username), pass: password } }),
        connectionTimeout: connectTimeoutMs,
        greetingTimeout: connectTimeoutMs,
        socketTimeout: idleTimeoutMs,
        disableFileAccess: true,
        disableUrlAccess: true,
      });
      const deadline = AbortSignal.any([signal, AbortSignal.timeout(mailTimeoutMs)]);
      try {
        await transport.sendMail({ from, to: [...to], ...mailOf(message), signal: deadline });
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
    // Suppresses automatic replies (RFC 3834).
    headers: { 'Auto-Submitted': 'auto-generated' },
  };
}
