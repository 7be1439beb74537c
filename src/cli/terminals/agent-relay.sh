# Listens on a Unix socket in the task, and multiplexes its connections over stdin and stdout.
# A frame has a connection number and a length, as 32-bit big-endian integers. Empty frames open and close
# a connection. The first frame has the number 0 and the path of the socket.
command -v perl >/dev/null || { echo 'the task needs perl' >&2; exit 127; }
directory=$(mktemp -d /tmp/ssh-XXXXXX) || exit
trap 'rm -rf "$directory"' EXIT
trap 'exit 129' HUP
LC_ALL=C PERL_UNICODE=0 perl -MIO::Select -MIO::Socket::UNIX -e '
  $SIG{PIPE} = "IGNORE";
  $| = 1;
  my $server = IO::Socket::UNIX->new(Local => $ARGV[0], Listen => 16) or die "$!\n";
  my $select = IO::Select->new($server, \*STDIN);
  my ($input, $last, %sockets, %numbers) = ("", 0);
  sub drop {
    my $socket = delete $sockets{$_[0]};
    delete $numbers{$socket};
    $select->remove($socket);
    close $socket;
  }
  print pack("N N/a", 0, $ARGV[0]);
  while (my ($ready) = $select->can_read) {
    if ($ready == $server) {
      my $socket = $server->accept or next;
      $sockets{$numbers{$socket} = ++$last} = $socket;
      $select->add($socket);
      print pack("N N", $last, 0);
    } elsif (my $number = $numbers{$ready}) {
      my $data = "";
      sysread($ready, $data, 16384) or drop($number);
      print pack("N N/a", $number, $data);
    } else {
      sysread(STDIN, $input, 16384, length $input) or exit;
      while (length $input >= 8 && length $input >= 8 + unpack("x4 N", $input)) {
        (my ($to, $data), $input) = unpack("N N/a a*", $input);
        next unless $sockets{$to};
        length $data ? $sockets{$to}->print($data) : drop($to);
      }
    }
  }' "$directory/agent"
