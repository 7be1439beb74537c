/** Derives the destinations of spans and logs from a node's configuration. */
import { MusterError } from '../../../lib/errors.ts';
import type { Config } from '../../../platform/config/model/config.ts';
import { settings } from '../../../platform/config/model/settings.ts';

type Environment = Readonly<Record<string, string | undefined>>;

export interface ExportSettings {
  /** The OTLP/HTTP URL for spans, or null. */
  readonly tracesUrl: string | null;
  /** An OTLP/HTTP URL, a `udp:`, `tcp:` or `tls:` URL of a syslog server, or null. */
  readonly logsUrl: string | null;
  readonly forwardsServices: boolean;
}

/** Throws INVALID_CONFIG. */
export function exportSettings(config: Config): ExportSettings {
  const urlOf = (signal: 'traces' | 'logs') => {
    const { text: base } = config['otlp.endpoint'];
    const { text: own } = config[`otlp.${signal}_endpoint`];
    return own ?? (base === null ? null : `${base.replace(/\/$/, '')}/v1/${signal}`);
  };
  const hasLogsEndpoint = config['otlp.logs_endpoint'].text !== null;
  const forward = config['log.forward'].text ?? (hasLogsEndpoint ? 'otlp' : 'off');
  const logsUrl = forward === 'otlp' ? urlOf('logs') : forward === 'off' ? null : forward;
  if (forward === 'otlp' && logsUrl === null) {
    throw new MusterError('INVALID_CONFIG', 'log.forward is otlp, but no OTLP endpoint is set', {
      details: config['log.forward'].origin,
      suggestion: 'set otlp.endpoint or otlp.logs_endpoint',
    });
  }
  const forwardsServices = config['log.forward_services'].text === 'on';
  if (forwardsServices && logsUrl === null) {
    throw new MusterError('INVALID_CONFIG', 'log.forward_services is on, but log.forward is off', {
      details: config['log.forward_services'].origin,
      suggestion: 'set log.forward to otlp or to the URL of a syslog server',
    });
  }
  const tracesUrl = config['otlp.traces'].text === 'on' ? urlOf('traces') : null;
  return { tracesUrl, logsUrl, forwardsServices };
}

const headersVariable = 'OTEL_EXPORTER_OTLP_HEADERS';
const protocolVariable = 'OTEL_EXPORTER_OTLP_PROTOCOL';

/**
 * Returns the HTTP headers of OTLP requests. Throws INVALID_CONFIG, without the headers, which are secret.
 * @param fromFile The content of `otlp.headers_file`. The environment variable takes precedence.
 */
export function otlpHeaders(env: Environment, fromFile: string | null): Record<string, string> {
  const text = env[headersVariable] || fromFile;
  const entries = (text?.split(',') ?? []).map((pair, index) => {
    const [, name, encoded = ''] = /^\s*([\w!#$%&'*+.^`|~-]+)\s*=(.*)$/s.exec(pair) ?? [];
    const value = encoded
      .trim()
      .replace(/%([0-9a-f]{2})/gi, (_, hex: string) =>
        String.fromCharCode(Number.parseInt(hex, 16)),
      );
    if (name !== undefined && /^[ -~]+$/.test(value)) return [name.toLowerCase(), value] as const;
    throw new MusterError('INVALID_CONFIG', `OTLP header ${index + 1} is not valid`, {
      details: env[headersVariable] ? headersVariable : 'otlp.headers_file',
      suggestion: 'use the form NAME=VALUE,NAME=VALUE, and write a comma in a value as %2C',
    });
  });
  return Object.fromEntries(entries);
}

/** Throws INVALID_CONFIG if the environment selects another transport than the supported one. */
export function checkOtlpProtocol(env: Environment): void {
  const protocol = env[protocolVariable];
  if (!protocol || protocol === 'http/protobuf') return;
  throw new MusterError('INVALID_CONFIG', `the OTLP protocol ${protocol} is not supported`, {
    details: protocolVariable,
    suggestion: 'use http/protobuf, with the HTTP port of the receiver (usually 4318)',
  });
}

/** Returns the names of the OpenTelemetry variables that are set but have no effect. */
export function unsupportedVariables(env: Environment): readonly string[] {
  const known = [headersVariable, protocolVariable, ...settings.map(({ variable }) => variable)];
  return Object.keys(env).filter((name) => name.startsWith('OTEL_') && !known.includes(name));
}
