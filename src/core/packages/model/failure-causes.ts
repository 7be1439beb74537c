/** Classifies the error of a failed installer. The patterns follow the messages of micromamba 2 and uv. */

/**
 * - `outage`: a server has responded with a temporary error, or has cut a download short.
 * - `unreachable`: no server has responded, which a wrong address causes as well.
 * - `conda_file_gone`, `python_version_gone`: a lock may name something that no longer exists.
 */
export type FailureCause = 'outage' | 'unreachable' | 'conda_file_gone' | 'python_version_gone';

const causes: readonly (readonly [FailureCause, RegExp])[] = [
  [
    'outage',
    /(status|response|transfer)[^\n]{0,30}\b(408|429|50[0234])\b|partial file|transfer closed|end of (file|response)|error decoding response|connection (reset|closed)|empty reply|returned nothing|was invalid:\s+Failed to read from zip/i,
  ],
  [
    'unreachable',
    /connection refused|could ?n.t connect|failed to connect|(operation|connection|request) timed out|timeout was reached/i,
  ],
  [
    'conda_file_gone',
    /\b(404|410)\b[^\n]*\.(conda|tar\.bz2)|\.(conda|tar\.bz2)[^\n]*\b(404|410)\b/,
  ],
  ['python_version_gone', /No solution found|status client error \((404|410)/],
];

export function failureCauseOf(log: string): FailureCause | undefined {
  // Earlier lines can be warnings about requests that succeeded when they were repeated.
  const error = log.slice(Math.max(0, log.search(/^\s*(error\b|critical\b|×)/m)));
  return causes.find(([, pattern]) => pattern.test(error))?.[0];
}

export const isTemporary = (cause: FailureCause | undefined) =>
  cause === 'outage' || cause === 'unreachable';
