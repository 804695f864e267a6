<configuration>
  <appender name="stderr" class="ch.qos.logback.core.ConsoleAppender">
    <target>System.err</target>
    <encoder>
      <pattern>%d{HH:mm:ss.SSS} %level %thread: %msg%n%ex{0}</pattern>
    </encoder>
  </appender>
  <logger name="org.apache.zookeeper.ClientCnxn" level="INFO"/>
  <root level="WARN">
    <appender-ref ref="stderr"/>
  </root>
</configuration>
