/** Keeps a slow step from looking like a hang. */

/** No step of the quick start may be silent for ten seconds, even on a busy machine. */
const intervalSeconds = 8;

/** Waits for `work`, and meanwhile prints lines such as `still building (16 s)`. */
export async function withReminders<Result>(
  work: Promise<Result>,
  text: string,
  print: (line: string) => void,
): Promise<Result> {
  let seconds = 0;
  // oxlint-disable-next-line eslint/no-restricted-globals -- the timer paces output, and decides nothing
  const timer = setInterval(() => {
    seconds += intervalSeconds;
    print(`${text} (${seconds} s)`);
  }, intervalSeconds * 1000);
  try {
    return await work;
  } finally {
    clearInterval(timer);
  }
}
