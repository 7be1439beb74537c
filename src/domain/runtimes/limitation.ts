/** Why a feature of the runtimes is missing on a node, or works only in part. */

export interface Limitation {
  /** Absent if it concerns no single feature. */
  readonly topic?:
    | 'container'
    | 'cpu quota'
    | 'images'
    | 'landlock'
    | 'limits'
    | 'microvm'
    | 'network'
    | 'project networks'
    | 'sandbox';
  /** For people, such as `bubblewrap is not installed`. */
  readonly reason: string;
}

/** Returns a text such as `sandbox: bubblewrap is not installed`. */
export function limitationText({ topic, reason }: Limitation): string {
  return topic === undefined ? reason : `${topic}: ${reason}`;
}
