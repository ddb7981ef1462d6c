module kubernetes

go 1.26

require oxetcd.test/launcher v0.0.0

replace oxetcd.test/launcher => ../launcher
