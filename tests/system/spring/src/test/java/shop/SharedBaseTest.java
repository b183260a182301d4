package shop;

class SharedBaseTest extends SharedBase {}
