/**
 * The files that let a node run under Ubuntu's AppArmor policy, which has two restrictions:
 *
 * - Since 24.04, a program without a profile gets no capabilities in a user namespace. `muster setup`
 *   therefore gives the unit a profile. On bubblewrap, that profile would lift the restriction for all users.
 * - Since 25.04, the children of /usr/bin/bwrap get no capabilities at all, even as root. The unit therefore
 *   runs a copy, to which no profile is attached. Other users gain nothing from that copy.
 */

export const profileName = 'muster';
export const profilePath = `/etc/apparmor.d/${profileName}`;
export const bubblewrapCopy = '/usr/local/libexec/muster/bwrap';

/** The content of the files that `muster setup` writes, by path. */
export const appArmorFiles = {
  [profilePath]: `abi <abi/4.0>,

profile ${profileName} flags=(unconfined) {
  userns,
}
`,
  '/etc/systemd/system/muster.service.d/muster-apparmor.conf': `[Service]
AppArmorProfile=-${profileName}
# Copy bubblewrap at every start, so that its security updates apply.
ExecStartPre=-/usr/bin/install -D /usr/bin/bwrap ${bubblewrapCopy}
`,
};
