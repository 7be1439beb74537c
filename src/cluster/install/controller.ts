/**
 * Controller operations that serve the Muster executable, and the one-line install command for new
 * nodes.
 */
import { createHash } from 'node:crypto';
import { executableBytesMax, executableFileName, type Platform } from '../../lib/executable.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { ExecutableFile, ExecutableFiles } from '../../lib/ports/process.ts';
import { version } from '../../lib/version.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import type { programs as endpoints } from './api.ts';
import script from './install.sh' with { type: 'text' };

/** How long a request waits for a build. Proxies may drop a request that is idle for longer. */
const waitMs = 20_000;

/** Serves the Muster executable to the cluster's other machines. */
export class ExecutableOperations {
  readonly #files: ExecutableFiles;
  readonly #clock: Clock;

  constructor(files: ExecutableFiles, clock: Clock) {
    this.#files = files;
    this.#clock = clock;
  }

  readonly endpoints: Operations<typeof endpoints, unknown> = {
    /**
     * Describes a platform's executable. While it is being built, the hash is null and the client
     * polls again.
     */
    show: async ({ platform }) => {
      const file = await this.waitForFile(platform);
      return {
        name: executableFileName(platform),
        version,
        sha256: file?.sha256 ?? null,
        size_bytes: file?.sizeBytes ?? null,
      };
    },
  };

  file(platform: Platform): Promise<ExecutableFile> {
    return this.#files.get(platform);
  }

  /** Waits up to `waitMs` for the executable. Returns null if the build is still in progress. */
  async waitForFile(platform: Platform): Promise<ExecutableFile | null> {
    const { promise: timeout, resolve } = Promise.withResolvers<null>();
    const cancel = this.#clock.after(waitMs, () => resolve(null));
    try {
      return await Promise.race([this.#files.get(platform), timeout]);
    } finally {
      cancel();
    }
  }
}

/**
 * The script that the install command downloads. It contains no secrets and is served without
 * authentication.
 */
export const installScript = script;

/** The script's hash without trailing newlines, which the shell's `$(…)` removes. */
const scriptHash = createHash('sha256').update(script.trimEnd()).digest('hex');

/**
 * Returns a one-line shell command that installs Muster on a new machine. It downloads the install
 * script, verifies its SHA-256 (the server's certificate is not trusted yet) and runs it.
 *
 * The join code is passed on stdin. Any local user could read it from process arguments and use it
 * to join.
 *
 * @param nodes HTTPS addresses of the API server, `https://host:port`. The command tries them directly, and
 *   then through the proxy in the environment.
 * @param invitation ID of the join code.
 * @param joinFlags Further flags for `muster join`.
 */
export function buildInstallCommand(
  nodes: readonly string[],
  invitation: string,
  code: string,
  joinFlags: readonly string[] = [],
): string {
  return [
    `echo ${code} | sh -c 'a="${nodes.join(' ')}"; x() { echo "muster: not installed: $1" >&2; exit 1; };`,
    'g="curl -fsgk -m 15 --connect-timeout 4" d="--noproxy *" r=; set -f;',
    'command -v curl >/dev/null || g="wget -qO- -T 8 -t 1 --no-check-certificate" d="-Y off";',
    'for o in "$d" ""; do for n in $a; do s=$($g $o $n/api/v1/join/install.sh | head -c 65536); [ "$s" ] && r=1;',
    `[ "$(printf %s "$s" | (sha256sum || shasum -a 256) 2>/dev/null | cut -c1-64)" = ${scriptHash} ] && exec sh -c "$s" muster $n/api/v1/join ${[invitation, '"$o"', ...joinFlags].join(' ')}; done; done;`,
    '[ "$r" ] && x "the install script failed SHA-256 verification";',
    `x "this needs curl or wget and access to $a; or copy the Muster executable here"'`,
  ].join(' ');
}

/**
 * Like `buildInstallCommand`, for PowerShell on Windows. It performs the checks of install.sh itself, and
 * downloads with the curl.exe that Windows includes.
 */
export function buildPowerShellCommand(
  nodes: readonly string[],
  invitation: string,
  code: string,
  joinFlags: readonly string[] = [],
): string {
  const get = (path: string, bytesMax: number) =>
    `curl.exe -fskg --connect-timeout 4 --noproxy $p --max-filesize ${bytesMax} ($n + '/api/v1/join/executables/windows-x64${path}?invitation=${invitation}')`;
  const fail = (problem: string) => `{ throw "muster: not installed: ${problem}" }`;
  return [
    `& { $ErrorActionPreference = 'Stop'; $c = '${code}';`,
    "function digest($t) { -join ([Security.Cryptography.SHA256]::Create().ComputeHash([Text.Encoding]::UTF8.GetBytes($t)) | % { $_.ToString('x2') }) };",
    `:found foreach ($p in '*', 'localhost') { foreach ($n in '${nodes.join("', '")}') {`,
    `do { $r = -join @(${get('', 1024)}) } while ($r -eq 'making'); if ($r) { break found } } }; $s = $r.Split(' ')[0];`,
    `if ($r -cne "$s $(digest ((digest $c) + $s))")`,
    `${fail('the join code is used or expired, or the controller is unreachable or cannot provide muster-windows-x64.exe')};`,
    "$d = Join-Path $env:LOCALAPPDATA 'Programs/Muster'; $m = Join-Path $d 'muster.exe'; $null = New-Item -Force -ItemType Directory $d;",
    `if (!(Test-Path $m)) { ${get('/file', executableBytesMax)} -o "$m.new";`,
    `if ((Get-FileHash "$m.new").Hash -ne $s) { Remove-Item "$m.new"; throw 'muster: not installed: the download failed SHA-256 verification' }; Move-Item "$m.new" $m }`,
    `elseif ((Get-FileHash $m).Hash -ne $s) ${fail('a different $m already exists')};`,
    `"muster: installed as $m"; $env:MUSTER_JOIN = $c; try { & $m join ${['--detach', ...joinFlags].join(' ')} } finally { $env:MUSTER_JOIN = $null } }`,
  ].join(' ');
}
