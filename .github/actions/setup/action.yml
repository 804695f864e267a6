name: Set up the Debian container
description: Installs the toolchains and micromamba. The stage "install" of .ci/run installs the rest.
runs:
  using: composite
  steps:
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: ./.github/actions/go
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    # Debian's toolchains are too old. Only these programs are linked into PATH, so that the suites
    # use Debian's OpenSSL and Kerberos tools. --sysroot lets GCC find Debian's libraries.
    - run: |
        micromamba create -qy -p /opt/tools --override-channels -c conda-forge \
          "python=$(cat .python-version)" pip openjdk=25 nodejs=26 cmake=4.4 gcc_impl_linux-64=16
        ln -s /opt/tools/bin/{python3,java,javac,jcmd,node,npm,cmake} /usr/local/bin
        printf '#!/bin/sh\nexec %s --sysroot=/ "$@"\n' /opt/tools/bin/x86_64-conda-linux-gnu-gcc |
          install /dev/stdin /usr/local/bin/gcc
        ln -s gcc /usr/local/bin/cc
      shell: bash
    - run: |
        curl -fsS "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$MAVEN/apache-maven-$MAVEN-bin.tar.gz" |
          tar -xz -C /opt
        ln -s "/opt/apache-maven-$MAVEN/bin/mvn" /usr/local/bin
      env:
        MAVEN: 3.10.3
      shell: bash
