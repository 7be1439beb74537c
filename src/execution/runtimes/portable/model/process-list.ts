/** Parses the output of ps(1) on macOS and Linux. */

/** The columns that `parseProcessList` expects. `command` must be followed by the environment. */
export const processColumns = 'pid=,pgid=,rss=,time=,command=';

export interface ListedProcess {
  readonly pid: number;
  readonly group: number;
  readonly memoryBytes: number;
  readonly cpuMs: number;
  /** The value of MUSTER_ATTEMPT in its environment. */
  readonly attempt: string | undefined;
}

/** Skips zombies. The time is `M:SS.ss` on macOS, and `[D-]HH:MM:SS` on Linux. */
export function parseProcessList(text: string): readonly ListedProcess[] {
  return text.split('\n').flatMap((line) => {
    const [, pid, group, kibibytes, days = '0', time, command = ''] =
      /^\s*(\d+)\s+(\d+)\s+(\d+)\s+(?:(\d+)-)?([\d:.]+)\s(.*)$/.exec(line) ?? [];
    if (time === undefined || command.trimEnd().endsWith('<defunct>')) return [];
    const seconds = time.split(':').reduce((sum, part) => sum * 60 + Number(part), 0);
    return {
      pid: Number(pid),
      group: Number(group),
      memoryBytes: Number(kibibytes) * 1024,
      cpuMs: Math.round((Number(days) * 86_400 + seconds) * 1000),
      attempt: / MUSTER_ATTEMPT=(\S+)/.exec(command)?.[1],
    };
  });
}
