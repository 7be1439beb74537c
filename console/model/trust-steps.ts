/** Instructions for installing the cluster's CA certificate, and user agent detection. */

/** The installation steps for one operating system or browser. */
export interface TrustSteps {
  readonly key: string;
  readonly title: string;
  readonly steps: readonly string[];
  /** A shell command that installs the certificate. */
  readonly command?: string;
}

export const trustSteps: readonly TrustSteps[] = [
  {
    key: 'windows',
    title: 'Windows',
    steps: [
      'Open the downloaded muster-ca.crt and select “Install Certificate…”.',
      'Select “Current User”, or “Local Machine” to install it for all users.',
      'Select “Place all certificates in the following store”, then “Trusted Root Certification Authorities”.',
      'Verify the fingerprint, then select “Yes”. Restart Edge or Chrome.',
    ],
    command: 'certutil -user -addstore Root "%USERPROFILE%\\Downloads\\muster-ca.crt"',
  },
  {
    key: 'macos',
    title: 'macOS',
    steps: [
      'Open muster-ca.crt. Keychain Access adds it to your login keychain.',
      'Double-click “Muster CA …”, expand “Trust”, and set “When using this certificate” to “Always Trust”.',
      'Close the window, enter your password, and restart the browser.',
    ],
    command:
      'security add-trusted-cert -r trustRoot -k ~/Library/Keychains/login.keychain-db ~/Downloads/muster-ca.crt',
  },
  {
    key: 'ios',
    title: 'iPhone, iPad',
    steps: [
      'Open this page in Safari, download the certificate, and allow the profile.',
      'Settings → General → VPN & Device Management → “Muster CA …” → Install.',
      'Settings → General → About → Certificate Trust Settings: turn on “Muster CA …”.',
    ],
  },
  {
    key: 'android',
    title: 'Android',
    steps: [
      'Download the certificate.',
      'Settings → Security & privacy → More security settings → Encryption & credentials → Install a certificate → CA certificate. Menu names vary by device; if needed, search the settings for “CA certificate”.',
      'Tap “Install anyway” and select muster-ca.crt. Chrome trusts it immediately.',
      'Firefox: Settings → About Firefox, tap the logo five times; then Settings → Secret Settings → “Use third party CA certificates”.',
    ],
  },
  {
    key: 'debian',
    title: 'Debian, Ubuntu',
    steps: [
      'Run this command in your downloads directory. It applies to curl, git and most other programs:',
    ],
    command:
      'sudo openssl x509 -inform der -in muster-ca.crt -out /usr/local/share/ca-certificates/muster-ca.crt && sudo update-ca-certificates',
  },
  {
    key: 'fedora',
    title: 'Fedora, RHEL',
    steps: ['Run this command in your downloads directory. It applies to all programs:'],
    command: 'sudo cp muster-ca.crt /etc/pki/ca-trust/source/anchors/ && sudo update-ca-trust',
  },
  {
    key: 'chromium',
    title: 'Chrome and Chromium on Linux',
    steps: [
      'Settings → Privacy and security → Security → Manage certificates → Custom (or Authorities) → Import: choose muster-ca.crt, and trust it for websites.',
      'Alternatively, use certutil (package libnss3-tools on Debian, nss-tools on Fedora):',
    ],
    // Chromium 146 and later use the second path, unless the first already exists.
    command:
      'for store in ~/.pki/nssdb ~/.local/share/pki/nssdb; do [ ! -d $store ] || certutil -d sql:$store -A -t C,, -n muster-ca -i muster-ca.crt; done',
  },
  {
    key: 'firefox',
    title: 'Firefox',
    steps: [
      'On Windows, macOS and Android, Firefox uses the system trust store.',
      'On Linux: Settings → Privacy & Security → Certificates → View Certificates → Authorities → Import: choose muster-ca.crt, and trust it to identify websites.',
    ],
  },
];

/** Returns the key of the steps that best match a User-Agent string. */
export function stepsFor(userAgent: string): string {
  if (/\bAndroid\b/.test(userAgent)) return 'android';
  if (/\biPhone\b|\biPad\b/.test(userAgent)) return 'ios';
  if (/\bWindows\b/.test(userAgent)) return 'windows';
  if (/\bMac OS X\b/.test(userAgent)) return 'macos';
  return /\bFirefox\//.test(userAgent) ? 'firefox' : 'chromium';
}

const browsers: readonly (readonly [sign: RegExp, name: string])[] = [
  [/\bEdgA?\//, 'Edge'],
  [/\bOPR\//, 'Opera'],
  [/\bFirefox\/|\bFxiOS\//, 'Firefox'],
  [/\bHeadlessChrome\/|\bChrom(e|ium)\/|\bCriOS\//, 'Chrome'],
  [/\bSafari\//, 'Safari'],
];
const systems: readonly (readonly [sign: RegExp, name: string])[] = [
  [/\bAndroid\b/, 'Android'],
  [/\biPhone\b|\biPad\b/, 'iOS'],
  [/\bWindows\b/, 'Windows'],
  [/\bMac OS X\b/, 'macOS'],
  [/\bLinux\b/, 'Linux'],
];

/** Returns a readable name for a User-Agent string, such as `Firefox on Linux`. */
export function browserName(userAgent: string | null): string {
  if (userAgent === null || userAgent === '') return 'Unknown browser';
  const browser = browsers.find(([pattern]) => pattern.test(userAgent))?.[1];
  const system = systems.find(([pattern]) => pattern.test(userAgent))?.[1];
  if (browser === undefined) return userAgent.slice(0, 40);
  return system === undefined ? browser : `${browser} on ${system}`;
}
