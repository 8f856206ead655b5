<?xml version="1.0" encoding="UTF-8"?>
<configuration>
  <property>
    <name>fs.forebay.root</name>
    <value>${forebay.work}/claims</value>
  </property>
  <property>
    <name>fs.AbstractFileSystem.forebay.impl</name>
    <value>io.forebay.hadoop.ForebayFs</value>
  </property>
  <property>
    <name>hadoop.tmp.dir</name>
    <value>${forebay.work}/tmp</value>
  </property>
</configuration>
