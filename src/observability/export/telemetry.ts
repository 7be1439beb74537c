/** Starts the exports that a node's configuration enables. No protocol code is loaded for the others. */
import { readFile } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { errorText, MusterError } from '../../lib/errors.ts';
import { type LogLevel, logLevels, logLineView } from '../../lib/log-line.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log, LogLine, LogTap } from '../../lib/ports/log.ts';
import type { Telemetry } from '../../lib/ports/telemetry.ts';
import type { OutputSource } from '../../lib/telemetry.ts';
import { type Config, textOf } from '../../platform/config/model/config.ts';
import { observabilityLimits } from '../limits.ts';
import { ExportQueue, type Sink } from './export-queue.ts';
import {
  checkOtlpProtocol,
  exportSettings,
  otlpHeaders,
  unsupportedVariables,
} from './model/export-settings.ts';
import { type LogRecord, linesOf, type Sender } from './model/log-record.ts';

export interface TelemetryDeps {
  readonly config: Config;
  /** The daemon's environment. */
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  readonly log: Log & LogTap;
  sender(this: void): Sender;
  /** Reads `otlp.headers_file`. */
  readHeadersFile(): Promise<string | null>;
}

/** Rejects with INVALID_CONFIG. An unreachable receiver is not an error. */
export async function openTelemetry(deps: TelemetryDeps): Promise<Telemetry> {
  const { config, clock, log, sender } = deps;
  const { tracesUrl, logsUrl, forwardsServices } = exportSettings(config);
  let otlp: ReturnType<typeof loadOtlp> | undefined;
  const sinksFor = async (url: string) => (await (otlp ??= loadOtlp(deps)))(url);
  const logSink = async (url: string) => {
    if (/^https?:/i.test(url)) return (await sinksFor(url)).logs();
    const { syslogSink } = await import('./syslog.ts');
    return syslogSink({ url, sender, ca: await readCa(config, 'log.forward_ca_file') });
  };
  const queueOf = <Item>(signal: string, sink: Sink<Item>) =>
    new ExportQueue({
      signal,
      sink,
      clock,
      log,
      bytesMax: observabilityLimits.exportQueueBytesMax,
    });
  const spans = tracesUrl === null ? null : queueOf('spans', (await sinksFor(tracesUrl)).spans());
  const logs = logsUrl === null ? null : queueOf('logs', await logSink(logsUrl));
  // Services have their own queue, so that their output cannot displace the daemon's log.
  const services =
    logsUrl === null || !forwardsServices ? null : queueOf('service_logs', await logSink(logsUrl));

  // The cast is safe, because `log.level` was validated when the configuration was loaded.
  const stopFollowing = logs && forwardLog(log, textOf(config, 'log.level') as LogLevel, logs);
  const outputs = new Set<Readable>();
  return {
    exportSpans:
      spans &&
      ((all) => {
        for (const span of all) spans.add(span);
      }),
    forwardOutput:
      services &&
      ((source, output) => {
        outputs.add(output);
        void forwardLines({ source, output, clock }, services)
          .catch((error: unknown) => {
            if (outputs.has(output))
              log.warn('failed to read the output of a replica', {
                ...source,
                problem: errorText(error),
              });
          })
          .finally(() => outputs.delete(output));
      }),
    dropped: () => ({
      ...(spans && { spans: spans.dropped }),
      ...(logs && { logs: logs.dropped }),
      ...(services && { service_logs: services.dropped }),
    }),
    async stop() {
      stopFollowing?.();
      for (const output of outputs) output.destroy();
      outputs.clear();
      await Promise.all([spans, logs, services].map(async (queue) => await queue?.stop()));
    },
  };
}

/**
 * Exports the spans of a leader with the cluster-wide settings. Logs keep the settings of their node.
 * `stop` ends only the export of spans. Rejects with INVALID_CONFIG.
 */
export async function withClusterTraces(own: Telemetry, deps: TelemetryDeps): Promise<Telemetry> {
  const off = { ...deps.config['log.forward'], text: 'off' };
  const config = { ...deps.config, 'log.forward': off, 'log.forward_services': off };
  const traces = await openTelemetry({ ...deps, config });
  return { ...traces, dropped: () => ({ ...own.dropped(), ...traces.dropped() }) };
}

async function loadOtlp({ config, env, log, sender, readHeadersFile }: TelemetryDeps) {
  checkOtlpProtocol(env);
  const headers = otlpHeaders(env, await readHeadersFile());
  const ca = await readCa(config, 'otlp.ca_file');
  const variables = unsupportedVariables(env);
  if (variables.length > 0)
    log.warn('some OpenTelemetry variables are not supported', { variables });
  const { otlpLogSink, otlpSpanSink } = await import('./otlp.ts');
  return (url: string) => ({
    spans: () => otlpSpanSink({ url, headers, ca, sender }),
    logs: () => otlpLogSink({ url, headers, ca, sender }),
  });
}

async function readCa(
  config: Config,
  key: 'otlp.ca_file' | 'log.forward_ca_file',
): Promise<string | undefined> {
  const { text: path, origin } = config[key];
  if (path === null) return undefined;
  try {
    const pem = await readFile(path, 'utf8');
    if (pem.includes('-----BEGIN CERTIFICATE-----')) return pem;
    throw new MusterError('INVALID_CONFIG', 'the file contains no PEM certificate');
  } catch (cause) {
    throw new MusterError('INVALID_CONFIG', `cannot use the CA file ${path}`, {
      details: `${origin}: ${errorText(cause)}`,
      suggestion: `set ${key} to the absolute path of a PEM file that every user can read`,
      cause,
    });
  }
}

/** Forwards the lines that have been logged so far, and all later ones. Returns a function that stops. */
function forwardLog(tap: LogTap, minLevel: LogLevel, queue: ExportQueue<LogRecord>): () => void {
  const forward = ({ at, level, message, fields }: LogLine) => {
    if (logLevels.indexOf(level) < logLevels.indexOf(minLevel)) return;
    try {
      queue.add(logLineView(at, level, message, fields));
    } catch {
      // A field cannot be serialised as JSON. That must not fail the code that logs it.
      queue.add(logLineView(at, level, message, {}));
    }
  };
  for (const line of tap.recent()) forward(line);
  return tap.follow(forward);
}

async function forwardLines(
  {
    source,
    output,
    clock,
  }: { readonly source: OutputSource; readonly output: Readable; readonly clock: Clock },
  queue: ExportQueue<LogRecord>,
): Promise<void> {
  for await (const line of linesOf(output, observabilityLimits.forwardedLineBytesMax)) {
    await queue.ready();
    queue.add({ ...logLineView(clock.wallNow(), 'info', line, {}), source });
  }
}
