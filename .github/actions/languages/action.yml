name: Languages
description: Installs micromamba, and the releases of Go, Python, Java, Maven and Node.js that the tests need.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache-dependency-path: tests/**/go.sum
    - uses: mamba-org/setup-micromamba@v2
      with:
        environment-name: languages
        create-args: python=3.15 openjdk=25 nodejs=26
    - shell: sh
      env:
        MAVEN: 3.10.3
      run: |
        curl -fsSL "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$MAVEN/apache-maven-$MAVEN-bin.tar.gz" | tar -xzC /opt
        printf '%s\n' "$MAMBA_ROOT_PREFIX/envs/languages/bin" "/opt/apache-maven-$MAVEN/bin" >>"$GITHUB_PATH"
