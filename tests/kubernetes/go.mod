module kubernetes

go 1.27

require oxetcd.test/launcher v0.0.0

replace oxetcd.test/launcher => ../launcher
