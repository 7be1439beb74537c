/** Builds command lines and environments by the rules of Windows. */

/** Quotes an argument so that CommandLineToArgvW and the C runtime restore it. */
export function quoteArgument(argument: string): string {
  if (/^[^\s"]+$/.test(argument)) return argument;
  return `"${argument.replace(/(\\*)("|$)/g, (_, slashes: string, quote: string) => slashes + slashes + (quote && '\\"'))}"`;
}

/**
 * Returns the arguments as they must appear on the command line. cmd.exe does not follow the usual
 * rules: a single argument after `/c` is a script, which it must receive unchanged.
 */
export function verbatimArguments([program = '', ...args]: readonly string[]): readonly string[] {
  const isScript = /(^|[\\/])cmd(\.exe)?$/i.test(program) && /^\/c$/i.test(args.at(-2) ?? '');
  if (!isScript) return args.map(quoteArgument);
  return [...args.slice(0, -2).map(quoteArgument), '/s', '/c', `"${args.at(-1)}"`];
}

/** Variables without which many Windows programs fail. None of them is secret. */
const systemVariable =
  /^(SystemRoot|SystemDrive|windir|ComSpec|PATHEXT|OS|COMPUTERNAME|USERNAME|USERDOMAIN|USERPROFILE|APPDATA|LOCALAPPDATA|ProgramData|ProgramW6432|(Common)?ProgramFiles(\(x86\))?|PSModulePath|NUMBER_OF_PROCESSORS|PROCESSOR_\w+)$/i;

/** Adds the system's variables to a task's. Names ignore case, and the last value wins. */
export function windowsEnvironment(
  system: Readonly<Record<string, string | undefined>>,
  task: Readonly<Record<string, string>>,
): Record<string, string> {
  const inherited = Object.entries(system).filter(([name]) => systemVariable.test(name));
  const all = [...inherited, ...Object.entries(task)];
  const byName = new Map(
    all.map(([name, value = '']) => [name.toUpperCase(), [name, value] as const]),
  );
  return Object.fromEntries(byName.values());
}
