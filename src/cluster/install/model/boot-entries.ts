/** Renders the definitions with which launchd and the Windows Task Scheduler start a node. */

export const launchdLabel = 'muster.node';
export const scheduledTaskName = 'Muster';

export interface BootEntry {
  /** `system` starts at boot, and `user` when the user signs in. Both run as `user`. */
  readonly scope: 'system' | 'user';
  readonly user: string;
  readonly home: string;
  /** The program and its arguments. */
  readonly command: readonly [string, ...string[]];
  /** The PATH of the node and its tasks. Windows uses the user's own. */
  readonly path: string;
}

const escaped = (text: string) =>
  text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);

/** A launchd property list. It restarts the daemon after a crash, and leaves its tasks running. */
export function renderLaunchdJob({ scope, user, home, command, path }: BootEntry): string {
  const string = (text: string) => `<string>${escaped(text)}</string>`;
  const log = string(`${home}/logs/muster.log`);
  return `<?xml version="1.0" encoding="UTF-8"?>
<plist version="1.0">
<dict>
  <key>Label</key>${string(launchdLabel)}${scope === 'system' ? `\n  <key>UserName</key>${string(user)}` : ''}
  <key>ProgramArguments</key><array>${command.map(string).join('')}</array>
  <key>EnvironmentVariables</key>
  <dict><key>MUSTER_HOME</key>${string(home)}<key>PATH</key>${string(path)}</dict>
  <key>StandardOutPath</key>${log}
  <key>StandardErrorPath</key>${log}
  <key>RunAtLoad</key><true/>
  <key>KeepAlive</key><dict><key>SuccessfulExit</key><false/></dict>
  <key>AbandonProcessGroup</key><true/>
</dict>
</plist>
`;
}

/**
 * A Task Scheduler definition. A task cannot set environment variables, so cmd.exe sets MUSTER_HOME. The
 * logon type S4U needs no stored password. The settings override defaults that would stop the node on
 * battery power or after three days.
 */
export function renderScheduledTask({ scope, user, home, command }: BootEntry): string {
  const account = `<UserId>${escaped(user)}</UserId>`;
  const script = `set "MUSTER_HOME=${home}" && ${command.map((word) => `"${word}"`).join(' ')}`;
  return `<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <Triggers>${scope === 'system' ? '<BootTrigger/>' : `<LogonTrigger>${account}</LogonTrigger>`}</Triggers>
  <Principals>
    <Principal id="Node">
      ${account}
      <LogonType>${scope === 'system' ? 'S4U' : 'InteractiveToken'}</LogonType>
      <RunLevel>LeastPrivilege</RunLevel>
    </Principal>
  </Principals>
  <Settings>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
  </Settings>
  <Actions Context="Node">
    <Exec><Command>cmd.exe</Command><Arguments>${escaped(`/d /s /c "${script}"`)}</Arguments></Exec>
  </Actions>
</Task>
`;
}
