inner: 1
other_name: x
quoted: 1152921504606846976
pointer: true
bytes:
- 1
- 255
floats:
- 1.0
- 1.0e-09
- 1.0e+30
codes:
  404: a
untyped:
- 1
- -1
- 1.5
- s
time: "2026-01-02T03:04:05.000000006Z"
wait: 1m0s
addr: 192.0.2.1
hosts: a+b
strings:
- ""
- "007"
- "yes"
- 'a: b'
- |
  a
  b
- "\U0001F389"
- "null"
- it's
- " a"
