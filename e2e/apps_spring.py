#!/usr/bin/env python3
"""A Spring Boot application finds its other instances with Spring Cloud ZooKeeper.   apps_spring.py [CASE...]

All settings are the defaults, except the members' addresses. It needs Maven and
a JDK, and Maven Central for the jars that spring/pom.xml names.
"""
import os
import subprocess
import sys

import harness
from harness import PATIENCE, Probe, Process, scratch, single, three, until

HERE = os.path.join(harness.HERE, "spring")
PLACE = "/services/api"


def application(hosts, *options):
    """The running program, and the file that has its stderr."""
    here = scratch("spring")
    jars = os.path.join(here, "lib")
    subprocess.run(["mvn", "-q", "-B", "-ntp", "-Dstyle.color=never", "-f",
                    os.path.join(HERE, "pom.xml"), "-Dlib=" + jars,
                    "dependency:copy-dependencies"], check=True)
    classpath = os.pathsep.join([here, os.path.join(jars, "*")])
    subprocess.run(["javac", "-proc:none", "-d", here, "-cp", classpath,
                    os.path.join(HERE, "Application.java")], check=True)
    return Process(["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
                    "-cp", classpath, "Application", "--server.port=0",
                    "--spring.application.name=api",
                    "--spring.cloud.zookeeper.connect-string=" + hosts, *options],
                   stdin=subprocess.PIPE)


def instances_find_each_other():
    """Also when each member was killed and started again."""
    cluster = three()
    probe = Probe(harness.hosts(cluster))
    app = application(harness.hosts(cluster))

    def finds_both(times):
        def look():
            assert app.p.poll() is None, "it ended: " + "\n".join(app.lines[-30:])
            return app.lines.count("found") == times

        until("each instance finds both", look)

    finds_both(1)
    until("both instances are replicated to the probe's member", lambda: len(probe("children", PLACE)) == 2)
    registered = probe("children", PLACE)
    for member in cluster:
        member.process.kill()
        member.start().ready()
    app.p.stdin.write("again\n")
    app.p.stdin.flush()
    finds_both(2)
    # Curator deletes and creates its znode when it is connected again.
    until("the same two are there", lambda: probe("children", PLACE) == registered)
    app.p.stdin.close()
    app.said("left")
    assert app.p.wait(timeout=PATIENCE) == 0
    until("nobody is left", lambda: probe("children", PLACE) == [])


def a_go_program_is_an_instance_like_them():
    """It registers in Spring's form, and finds those of Spring with their addresses."""
    cluster = single()
    binary = os.path.join(scratch("neighbour"), "neighbour")
    subprocess.run(["go", "build", "-o", binary, "./e2e/neighbour"],
                   cwd=os.path.dirname(harness.HERE), check=True)
    neighbour = Process([binary, cluster[0].bind, PLACE, "10.0.0.9:80"], stdin=subprocess.PIPE)
    neighbour.said("finds 10.0.0.9:80")
    app = application(harness.hosts(cluster), "--strangers=1")
    urls = app.said("at ")[len("at ["):-1].split(", ")
    assert "http://10.0.0.9:80?zone=b" in urls, urls
    theirs = sorted(u.split("/")[2].split("?")[0] for u in urls)
    until("it finds the same", lambda: neighbour.lines[-1].split()[1:] == theirs)
    app.p.stdin.close()
    app.said("left")
    assert app.p.wait(timeout=PATIENCE) == 0
    until("it is alone again", lambda: neighbour.lines[-1] == "finds 10.0.0.9:80")
    neighbour.p.stdin.close()
    assert neighbour.p.wait(timeout=PATIENCE) == 0


if __name__ == "__main__":
    sys.exit(harness.run([instances_find_each_other, a_go_program_is_an_instance_like_them],
                         sys.argv[1:]))
