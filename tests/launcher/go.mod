module oxetcd.test/launcher

go 1.26
